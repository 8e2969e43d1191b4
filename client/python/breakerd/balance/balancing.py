"""The rule of the adapters' option `balance`: which kept connections get further calls.

An adapter asks before each call, and closes a retired connection once its calls have ended.
"""

import copy
import math
import random
from collections.abc import Callable
from contextvars import ContextVar
from time import monotonic
from typing import Any, NamedTuple

from ..call.attempt_scope import attempt_scope
from ..choose.instances import InstanceCall
from ..client import Client
from ..http.exchange import Exchange
from ..outcome.results import SUCCESS
from ..permit import Call, Permit
from .upstreams import Upstream
from .weighing import Weighing


class Link:
    """The state of one open connection. It has no address if the program's own dialer has opened it."""

    def __init__(self, upstream: Upstream, address: str | None = None) -> None:
        self.upstream, self.address = upstream, address
        self.opened_at = monotonic()
        self.expires_at = self.opened_at + random.SystemRandom().uniform(AGE_MIN, AGE_MAX)
        self.is_retired = False
        self._run: int | None = None  # Its bad calls in a row, or None before the first good or bad one.

    def judge(self, outcome: int, kind: str | None, took_us: int) -> None:
        """Notes the end of a call, and retires the connection after a bad one, within the limit."""
        upstream, is_bad = self.upstream, self.upstream.is_bad(outcome, kind, took_us)
        if outcome == SUCCESS:
            upstream.note_success(took_us)
        elif not is_bad or self.is_retired:
            return
        upstream.note_call(self._run, is_bad=is_bad)
        self._run = (self._run or 0) + 1 if is_bad else 0
        if is_bad and (upstream.spend_token() or upstream.spend_spare(self._run)):
            self.is_retired = True

    def retire_with_token(self) -> None:
        """Retires the connection, unless too many have been retired recently."""
        if not self.is_retired and self.upstream.spend_token():
            self.is_retired = True


class Trail:
    """Where the first attempt of a repeatable request has gone."""

    def __init__(self) -> None:
        self.pool: Any = None
        self.link: Link | None = None
        self.addresses: tuple[str, ...] = ()  # All of the name, if the adapter chooses among them.
        self.tried: set[str] = set()

    def note_link(self, link: Link) -> None:
        """Notes the attempt's connection."""
        self.link = link
        if link.address:
            self.addresses, self.tried = link.upstream.addresses, {link.address}


class Detour(NamedTuple):
    """Where the second attempt may go, and until when."""

    avoided: Link | None
    addresses: set[str] | None  # None if there is no choice.
    deadline: float

    def accepts(self, link: Link) -> bool:
        """Returns whether it may use an open connection."""
        return link is not self.avoided and not link.is_retired and (self.addresses is None or link.address in self.addresses)


class Route:
    """Ties a request to the connection that carries it. In its `with` block, the HTTP client's pool finds it in `routing`."""

    def __init__(self, client: Client, exchange: Exchange, trail: Trail | None = None, detour: Detour | None = None) -> None:
        self.trail, self.detour = trail, detour
        self._client, self._exchange = client, exchange
        self.has_pool = False  # Whether the adapter has seen the request's pool.
        self.tested: str | None = None  # The avoided address that the request tests.
        self._sendings = 0  # urllib3 sends its retries on the same route.
        self._scope = attempt_scope.get()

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

    def weighing(self, addresses: tuple[str, ...]) -> Weighing | None:
        """Returns the weights, if there is a choice."""
        service = self._exchange.permit._service() if len(addresses) > 1 else None
        return None if service is None else Weighing(self._client, service.path, addresses)

    def report_lookup(self, upstream: Upstream, addresses: tuple[str, ...]) -> None:
        """Tells the agent the addresses of the family in use, unless the host is itself an address."""
        if addresses != (upstream.name,) and (service := self._exchange.permit._service()):
            self._client._report_lookup(service.path, upstream.name, addresses)

    def plan_test(self, host: str, port: int, has_room: Callable[[], bool]) -> bool:
        """Counts the request, and returns whether it is a test. That needs room for a connection of its own at once."""
        self._sendings, self.tested = self._sendings + 1, None
        if not self.detour and (upstream := self._client._upstreams.known(host, port)):
            upstream.calls_since_test += 1
            self.take_test(upstream, upstream.addresses, has_room)
        return self.tested is not None

    def take_test(self, upstream: Upstream, addresses: tuple[str, ...], has_room: Callable[[], bool] = lambda: True) -> None:
        """Makes a first attempt the test of one of these addresses, if one is due."""
        if not (self.tested or self.detour or self._sendings > 1) and (weighing := self.weighing(addresses)):
            self.tested = weighing.take_test(has_room, includes_suspects=upstream.calls_since_test > CALLS_BETWEEN_TESTS)
            if self.tested:
                upstream.calls_since_test = 0

    def link(self, upstream: Upstream, address: str) -> Link:
        """Returns the state of a new connection. One good call does not show a repair, so a test's is retired."""
        link = Link(upstream, address)
        link.is_retired = address == self.tested
        return link

    def reuse(self, link: Link) -> None:
        """Like `use`, for a kept connection. If that is retired afterwards, the call should leave it."""
        call = weight = None
        if link.address and (weighing := self.weighing(link.upstream.addresses)):
            weight, call = weighing.outlier_weight(link.address), weighing.begin(link.address)
        if weight == 0 or monotonic() >= link.expires_at:
            link.is_retired = True
        elif weight is not None:
            link.retire_with_token()
        self._attribute(link, call)

    def use(self, link: Link) -> None:
        """Attributes the call to a new connection."""
        weighing = self.weighing(link.upstream.addresses) if link.address else None
        self._attribute(link, weighing.begin(link.address) if weighing and link.address else None)

    def _attribute(self, link: Link, call: InstanceCall | None) -> None:
        self._exchange.permit._observer, self._exchange.judge_link = _LinkCall(link, call), link.judge
        if self.trail:
            self.trail.note_link(link)

    def leave(self) -> None:
        """Attributes the call to no connection."""
        self._exchange.permit._observer = None

    def for_further_connection(self, address: str | None) -> Route:
        """Returns a route that only opens a connection, to this address if there is one. It is no call of the service."""
        exchange = copy.copy(self._exchange)
        exchange.permit = Permit(target=exchange.permit._service())
        return Route(self._client, exchange, detour=Detour(None, {address} if address else None, math.inf))

    def end_without_call(self) -> None:
        """Ends such a route."""
        self._exchange.permit.cancel()

    def has_lost(self) -> bool:
        """Returns whether the request belongs to an attempt of a repeatable call whose result is not used."""
        return self._scope is not None and self._scope.lost_at > 0

    def warn_only_guarded(self, cause: str) -> None:
        """Logs once that the option has no effect."""
        self._client._warn_once(f"balance cannot retire connections or choose addresses, because {cause}")

    def warn_only_retired(self, cause: str) -> None:
        """Logs once that the option chooses no addresses."""
        self._client._warn_once(f"balance only retires connections, and cannot choose addresses, because {cause}")


class _LinkCall:
    """Observes a permit on behalf of its connection, and of its address if that is one of several."""

    def __init__(self, link: Link, instance_call: InstanceCall | None) -> None:
        self._link, self._instance_call = link, instance_call

    def set_resting(self, is_resting: bool) -> None:
        if self._instance_call:
            self._instance_call.set_resting(is_resting)

    def inner_ended(self, call: Call) -> None:
        """Ignores the guards in an upload's source, whose calls have their own connections."""

    def ended(self, call: Call) -> None:
        if self._instance_call:
            self._instance_call.ended(call)
        self._link.judge(call[0], call[2], call[1] or 0)


routing: ContextVar[Route | None] = ContextVar("breakerd_route", default=None)

AGE_MIN, AGE_MAX = 50.0, 70.0  # Seconds until new instances get calls. The range spreads the handshakes.
CALLS_BETWEEN_TESTS = 10  # Unless the address is out. A rare caller must not lose most of its calls to tests.
