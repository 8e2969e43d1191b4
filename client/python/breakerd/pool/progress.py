"""Records which services have answered a request, so that the agent can let it finish.

Parallel calls and finalizers share a scope without a lock: each change is one atomic operation.
"""

import itertools
from collections.abc import Iterator
from contextlib import suppress
from contextvars import ContextVar
from time import monotonic_ns
from typing import NamedTuple

from ..base import forks
from ..base.names import prefixes
from .scope_counts import ScopeCounts


class Progress(NamedTuple):
    """What the agent is told about a call that continues a request."""

    levels: int  # The segments of the longest prefix of its name that has answered.
    ago_us: int


class RequestScope:
    """The answers that one request has received, by client and name."""

    __slots__ = ("_allowances", "_answered_at", "counts", "is_live", "source")

    def __init__(self, source: object = None) -> None:
        self.is_live = True
        self.source = source  # The server's description of the request.
        self.counts: ScopeCounts | None = None  # Set under the lock of the pools, once one counts its calls.
        self._answered_at: dict[tuple[object, str], int] = {}
        # For each service, until when calls continue the request, and their counter.
        self._allowances: dict[tuple[object, str], tuple[int, Iterator[int]]] = {}

    def end(self) -> None:
        """Makes the calls of any remaining work ordinary."""
        self.is_live, self.source = False, None
        self._answered_at.clear()
        self._allowances.clear()

    def begin(self, client: object, path: str, outer: RequestCall | None = None) -> RequestCall:
        """Counts a call. The first guard inside a related one is the same call as that."""
        if outer is not None and outer.scope is self and outer.client is client and not outer.has_inner_call:
            outer.has_inner_call = True
            return RequestCall(self, client, outer.until)
        allowance = self._allowances.get((client, prefixes(path)[0]))
        return RequestCall(self, client, allowance[0] if allowance and next(allowance[1]) < CALLS_MAX else 0)

    def record(self, client: object, path: str) -> None:
        """Notes an answer for a name and its parents."""
        if not self.is_live:
            return
        now, names, answered_at = monotonic_ns(), prefixes(path), self._answered_at
        for name in names:
            if len(answered_at) < NAMES_MAX or (client, name) in answered_at:
                answered_at[client, name] = now
        service = (client, names[0])
        if service not in self._allowances and service in answered_at:
            self._allowances.setdefault(service, (now + DURATION_MAX_NS, itertools.count()))

    def progress(self, client: object, path: str) -> Progress | None:
        """Returns the progress on the longest prefix that has answered."""
        for name in reversed(prefixes(path)):
            if self.is_live and (at := self._answered_at.get((client, name))):
                return Progress(name.count("/") + 1, (monotonic_ns() - at) // 1000)
        return None


class RequestCall:
    """One call in a scope."""

    __slots__ = ("client", "has_inner_call", "scope", "until")

    def __init__(self, scope: RequestScope, client: object, until: int) -> None:
        self.scope, self.client = scope, client
        self.until = until  # Zero unless it continues the request.
        self.has_inner_call = False

    def answered(self, path: str) -> None:
        """Records its answer. Inner guards record their own, because the outer one may only see a fallback's."""
        if not self.has_inner_call:
            self.scope.record(self.client, path)

    def progress(self, path: str) -> Progress | None:
        """Returns its progress if it asks for a permit of this name now, or None for an ordinary call."""
        return self.scope.progress(self.client, path) if monotonic_ns() < self.until else None


class Binding[T]:
    """Sets a context variable during a `with` block."""

    __slots__ = ("_token", "_value", "_variable")

    def __init__(self, variable: ContextVar[T], value: T) -> None:
        self._variable, self._value = variable, value

    def __enter__(self) -> None:
        self._token = self._variable.set(self._value)

    def __exit__(self, *_: object) -> None:
        # A dropped coroutine is closed in another context.
        with suppress(ValueError):
            self._variable.reset(self._token)


def _reset_in_child() -> None:
    """A child would never see the end of its parent's request."""
    if scope := current_request():
        scope.end()


request_scope: ContextVar[RequestScope | None] = ContextVar("breakerd_request_scope", default=None)
current_request = request_scope.get
acquiring: ContextVar[RequestCall | None] = ContextVar("breakerd_acquiring", default=None)  # While it gets its permit.
forks.in_child(_reset_in_child)

NAMES_MAX = 256
CALLS_MAX, DURATION_MAX_NS = 50, 30 * 10**9  # For each service, from its first answer.
