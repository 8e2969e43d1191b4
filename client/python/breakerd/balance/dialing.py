"""Chooses the address of a new connection, and the next one if that fails. An attempt includes the TLS handshake.

At first, a busy server looks like a frozen one. Async clients overlap their attempts, but a synchronous client must give up one
attempt to start the next. It gives up only the first slow handshake quickly, and tries that address again if the others refuse.
So when a healthy service's handshakes become slow, one connection is delayed, and no call fails. However, a call with a short
timeout can fail if it tries two frozen pods in a row.

As in the plain client, the timeout applies to each address. Connecting can therefore take up to about twice the timeout.
"""

import math
import socket
import ssl
from collections.abc import Callable, Iterable
from time import monotonic
from types import FunctionType, MethodType
from typing import Any, NamedTuple

from ..base.hosts import host_name
from ..choose.instances import InstanceCall
from ..outcome.outcomes import NOT_MADE, TIMED_OUT, classes_of, of_error
from ..outcome.results import TIMEOUT, Outcome
from .balancing import Link, Route
from .upstreams import Upstream


class Address(NamedTuple):
    """One entry of the resolver's answer."""

    family: int
    sockaddr: Any

    @property
    def name(self) -> str:
        """The name of its instance."""
        return host_name("", *self.sockaddr[:2])

    def connect(self, timeout: float | None, source: Any, options: Iterable[Any] | None) -> socket.socket:
        """Opens a socket. `create_connection` would pass the address to the resolver, which may accept only names."""
        line = socket.socket(self.family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        try:
            for option in options or ():
                line.setsockopt(*option)
            line.settimeout(timeout)
            if source:
                line.bind(source)
            line.connect(self.sockaddr)
        except BaseException:
            line.close()
            raise
        return line


class Limits(NamedTuple):
    """The seconds that an attempt may take to connect, and then for its TLS handshake."""

    tcp: float | None
    tls: float | None


class Dial:
    """The attempts to open one connection, given the answer of `getaddrinfo`. They may overlap."""

    def __init__(self, route: Route, upstream: Upstream, answer: Iterable[Any], timeout: float | None) -> None:
        self._route, self._upstream = route, upstream
        self._answer = list(dict.fromkeys(Address(entry[0], entry[4]) for entry in answer))
        if not self._answer:
            raise OSError("getaddrinfo returns an empty list")
        allowed = route.detour and route.detour.addresses
        # The answer may have changed since the first attempt.
        self._untried = [each for each in self._answer if not allowed or each.name in allowed] or self._answer[:]
        self._pending: dict[Address, tuple[float, InstanceCall | None]] = {}
        self._cut: dict[Address, float] = {}  # The seconds after which `run` gave up on a pending attempt.
        self._is_time_known = upstream.connect_time > 0
        self._previous: Address | None = None
        self._timeout = timeout
        self._until = monotonic() + (math.inf if timeout is None else timeout)
        family = self._next_family()
        # With two families, only a connection may show which is in use.
        if family == upstream.family or all(address.family == family for address in self._answer):
            route.report_lookup(upstream, self._names(family))

    def take_test(self, has_room: Callable[[], bool] = lambda: True) -> None:
        """Lets the request test an address of this answer, which may be the process's first."""
        self._route.take_test(self._upstream, self._names(self._next_family()), has_room)

    def run[T](self, connect: Callable[[Address, Limits], T], errors: tuple[type[Exception], ...]) -> tuple[T, Link]:
        """Tries one address after another. It fails only after an error of each, or an attempt with the whole timeout."""
        whole = self._timeout or math.inf
        patience = max(min(SLICE_MAX, whole / 3), 2 * self._upstream.connect_time)
        try:
            while True:
                address, began = self.begin(), monotonic()
                limits = self._limits(address, patience)
                try:
                    return connect(address, limits), self.succeed(address)
                except errors as error:
                    waited = monotonic() - began
                    if limits.tcp != self._timeout and waited < whole and of_error(error)[0] == TIMEOUT:
                        self._cut[address], patience = waited, 2 * patience
                        continue
                    self.fail(address, error)
                    if is_tls_refusal(error) or waited >= whole or not (self.has_next() or self._cut):
                        raise
                    if not self.has_next():
                        # The first address may only have been slow.
                        self._untried, patience = [next(iter(self._cut))], math.inf
                        del self._cut[self._untried[0]]
                        self._end(self._untried[0], NOT_MADE)
        finally:
            self.abandon()

    def _limits(self, address: Address, patience: float) -> Limits:
        """Only one handshake is given up early, and not for a family that has failed to connect."""
        whole = self._timeout or math.inf
        if not self.has_next() or patience >= whole:
            return Limits(self._timeout, self._timeout)
        has_rival = self._upstream.family is None or any(each.family == address.family for each in self._untried)
        if not has_rival or len(self._cut) > 1:
            return Limits(patience, self._timeout)
        return Limits(patience, min(max(patience, HANDSHAKE_MAX), whole) if self._cut else patience)

    def has_next(self) -> bool:
        """Returns whether an address and some time are left."""
        return bool(self._untried) and monotonic() < self._until

    def time_left(self) -> float | None:
        """Returns the rest of the timeout in seconds."""
        return None if self._until == math.inf else max(self._until - monotonic(), SLICE_MIN)

    def patience(self, least: float) -> float:
        """Returns the seconds after which an attempt counts as silent, so that the next one should overlap it."""
        return min(max(least, 2 * self._upstream.connect_time), (self.time_left() or math.inf) / 3)

    def extra_patience(self, handshakes: int) -> float:
        """Returns further seconds to wait. If two addresses are late in their handshakes, the service is probably busy."""
        return min(BUSY_WAIT, (self.time_left() or math.inf) * 2 / 3) if handshakes > 1 and self._is_time_known else 0

    def begin(self) -> Address:
        """Starts an attempt. It counts as a call in flight, which spreads simultaneous connections."""
        family = self._next_family()
        untried = {address.name: address for address in self._untried if address.family == family}
        weighing = self._route.weighing(self._names(family))
        if self._route.tested in untried:
            self._previous = address = untried[self._route.tested]
        else:
            self._previous = address = untried[weighing.pick(untried) if weighing else next(iter(untried))]
        call = weighing.begin(address.name) if weighing else None
        if call:
            # A healthy handshake can take longer than the slowest call.
            call.set_resting(True)
        if trail := self._route.trail:
            trail.addresses = self._names(family)
            trail.tried.add(address.name)
        self._untried.remove(address)
        self._pending[address] = (monotonic(), call)
        return address

    def succeed(self, address: Address) -> Link:
        """Ends all attempts. Those that have waited longer than this one were silent."""
        self._upstream.connect_time = monotonic() - self._pending[address][0]
        self._end(address, NOT_MADE)
        self._end_all(self._upstream.connect_time)
        self._upstream.family, self._upstream.addresses = address.family, self._names(address.family)
        self._route.report_lookup(self._upstream, self._upstream.addresses)
        return self._route.link(self._upstream, address.name)

    def fail(self, address: Address, error: Exception) -> None:
        """Reports a failure of the address, which is no call of the service."""
        outcome = of_error(error)
        self._end(address, outcome, classes_of(error, outcome[1]))
        if not self._pending and not self.has_next():
            self._upstream.family = None

    def abandon(self) -> None:
        """Ends the attempts that are left, because the caller no longer waits."""
        if self._pending:
            self._upstream.family = None
            self._end_all(STAGGER)

    def _end_all(self, silence_min: float) -> None:
        for address, (began, _) in self._pending.copy().items():
            self._end(address, TIMED_OUT if self._cut.get(address, monotonic() - began) > silence_min else NOT_MADE)

    def _end(self, address: Address, outcome: Outcome, classes: tuple[str, ...] = ()) -> None:
        _, call = self._pending.pop(address)
        if call:
            call.ended((outcome[0], None, outcome[1], outcome[2], classes))

    def _next_family(self) -> int:
        """Until a family has connected, they alternate, starting with the resolver's first."""
        families, known = [address.family for address in self._untried], self._upstream.family
        if known is not None and known in families:
            return known
        return next((family for family in families if self._previous and family != self._previous.family), families[0])

    def _names(self, family: int) -> tuple[str, ...]:
        return tuple(address.name for address in self._answer if address.family == family)


def is_tls_refusal(error: Exception) -> bool:
    """Returns whether either side has refused the handshake, as for a certificate. No other address may hide that."""
    return any(type(cause) in (ssl.SSLError, ssl.SSLCertVerificationError) for cause in (error, error.__cause__))


def is_unpatched(function: object, *packages: str) -> bool:
    """Returns whether one of these packages has defined a function or method. A saved reference would miss an earlier patch."""
    function = function.__func__ if type(function) is MethodType else function
    return type(function) is FunctionType and function.__globals__.get("__name__", "").partition(".")[0] in packages


STAGGER = 0.3  # The least seconds between overlapping attempts, close to that of Happy Eyeballs.
BUSY_WAIT = 3.0  # Seconds. That is enough for the handshakes of an overloaded server.
SLICE_MIN, SLICE_MAX = 0.001, 2.0  # Seconds. Zero would make a socket non-blocking, and two allow for one lost SYN.
HANDSHAKE_MAX = 10.0  # Seconds. Go and Node give no handshake more by default.
