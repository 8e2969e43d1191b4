"""Orders the addresses of a new connection, for an HTTP client that tries them by itself."""

from collections.abc import Sequence
from socket import AF_INET, AF_INET6
from time import monotonic

from ..choose.instances import InstanceCall
from ..outcome.outcomes import NOT_MADE, TIMED_OUT, is_interruption, of_error
from ..outcome.results import FAILURE, SERVICE, Outcome
from .balancing import Link, Route
from .dialing import STAGGER
from .upstreams import Upstream


class Opening:
    """The client does not show its attempts, so only the first address is judged: by whether the connection leads there."""

    def __init__(self, route: Route, upstream: Upstream) -> None:
        self._route, self._upstream = route, upstream
        self._answer: Sequence[str] = ()
        self._first: str | None = None
        self._attempt: InstanceCall | None = None
        self._began = 0.0
        self._is_fresh = False

    def order(self, answer: Sequence[str], *, is_fresh: bool) -> list[str]:
        """Returns a tested address, those of the family in use by weight, and the others. A cached answer is not fresh."""
        self._answer, self._is_fresh = answer, is_fresh
        in_use = self._names(self._upstream.family)
        names = in_use or self._names(_family(answer[0]))
        # With two families, only a connection may show which is in use.
        if is_fresh and (in_use or len(names) == len(answer)):
            self._route.report_lookup(self._upstream, names)
        self._route.take_test(self._upstream, names)
        if (weighing := self._route.weighing(names)) is None:
            return list(dict.fromkeys((*names, *answer)))
        ordered = [name for name in names if name == self._route.tested]
        untried = set(names).difference(ordered)
        while untried:
            ordered.append(weighing.pick(untried))
            untried.remove(ordered[-1])
        # As a call in flight, it spreads simultaneous connections. A healthy handshake can take longer than the slowest call.
        self._first, self._attempt, self._began = ordered[0], weighing.begin(ordered[0]), monotonic()
        self._attempt.set_resting(True)
        return list(dict.fromkeys((*ordered, *answer)))

    def succeed(self, peer: str | None) -> Link:
        """Returns the state of a connection that has reached this address."""
        if peer is None or peer not in self._answer:
            self._end(NOT_MADE)
            return Link(self._upstream)
        # This host may have no route for the first address's family.
        is_skipped = self._first is not None and self._first != peer and _family(self._first) == _family(peer)
        self._end((FAILURE, "connect", SERVICE) if is_skipped else NOT_MADE)
        self._upstream.family, self._upstream.addresses = _family(peer), self._names(_family(peer))
        if self._is_fresh:
            self._route.report_lookup(self._upstream, self._upstream.addresses)
        return self._route.link(self._upstream, peer)

    def fail(self, error: BaseException) -> None:
        """No address has connected, or the caller no longer waits."""
        if is_interruption(error):
            self._end(TIMED_OUT if monotonic() - self._began > STAGGER else NOT_MADE)
        else:
            self._end(of_error(error))

    def _end(self, outcome: Outcome) -> None:
        attempt, self._attempt = self._attempt, None
        if attempt:
            attempt.ended((outcome[0], None, outcome[1], outcome[2], ()))

    def _names(self, family: int | None) -> tuple[str, ...]:
        return tuple(name for name in self._answer if _family(name) == family)


def _family(name: str) -> int:
    return AF_INET6 if name.startswith("[") else AF_INET
