"""The rule of the adapters' option `balance`: which kept connections get further calls.

An adapter asks before each call, and closes a retired connection once its calls have ended.
"""

from __future__ import annotations

import functools
import random
from contextvars import ContextVar
from time import monotonic

from .client import Client
from .exchange import Exchange
from .permit import Call
from .results import ABANDONED, FAILURE, SUCCESS, TIMEOUT
from .upstreams import Upstream


class Link:
    """The state of one open connection."""

    def __init__(self, upstream: Upstream) -> None:
        self.upstream = upstream
        self.expires_at = monotonic() + random.SystemRandom().uniform(AGE_MIN, AGE_MAX)
        self.is_retired = False

    def retire_with_token(self) -> None:
        """Retires the connection, unless too many have been retired recently."""
        if not self.is_retired and self.upstream.spend_token():
            self.is_retired = True


class Route:
    """Ties a request to the connection that carries it. In its `with` block, the HTTP client's pool finds it in `routing`."""

    def __init__(self, client: Client, exchange: Exchange) -> None:
        self._client, self._exchange = client, exchange
        self.has_pool = False  # Whether the adapter has seen the request's pool.

    def __enter__(self) -> Route:
        # A redirect passes its permit on.
        self.leave()
        self._token = routing.set(self)
        return self

    def __exit__(self, *_error: object) -> None:
        routing.reset(self._token)

    def upstream(self, host: str, port: int) -> Upstream:
        """Returns the upstream for a new connection."""
        return self._client._upstreams.opening(host, port)

    def review(self, link: Link) -> None:
        """Retires a kept connection that should not get this call."""
        if monotonic() >= link.expires_at:
            link.is_retired = True

    def use(self, link: Link) -> None:
        """Attributes the call to a connection."""
        self._exchange.permit._observer = _LinkCall(link)

    def leave(self) -> None:
        """Attributes the call to no connection."""
        if hasattr(self._exchange.permit, "_observer"):
            del self._exchange.permit._observer

    def warn_only_guarded(self, cause: str) -> None:
        """Logs once that the option has no effect."""
        self._client._warn_once(f"balance cannot retire connections or choose addresses, because {cause}")


class _LinkCall:
    """Observes a permit on behalf of its connection."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def set_resting(self, is_resting: bool) -> None:
        pass

    def inner_ended(self, call: Call) -> None:
        """Ignores the guards in an upload's source, whose calls have their own connections."""

    def ended(self, call: Call) -> None:
        outcome, took_us, kind, upstream = call[0], call[1] or 0, call[2] or "", self._link.upstream
        if outcome == SUCCESS:
            upstream.note_success(took_us)
        elif (
            outcome == TIMEOUT
            or (outcome == FAILURE and kind.startswith("http_5"))
            or (outcome == ABANDONED and upstream.is_hang(took_us))
        ):
            self._link.retire_with_token()


def extend(target: object, mixin: type) -> None:
    """Moves a pool or a connection to a subclass. That keeps its settings, and its name in error messages."""
    kind: type = type(target)
    if mixin not in kind.__mro__:
        target.__class__ = _extended_class(kind, mixin)


@functools.lru_cache
def _extended_class(kind: type, mixin: type) -> type:
    return type(kind.__name__, (mixin, kind), {"__module__": kind.__module__, "_breakerd_base": kind})


routing: ContextVar[Route | None] = ContextVar("breakerd_route", default=None)

AGE_MIN, AGE_MAX = 50.0, 70.0  # Seconds until new instances get calls. The range spreads the handshakes.
