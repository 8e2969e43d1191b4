"""Decides whether a repeatable call gets its second attempt, and accounts for it. `agent/docs/repeating.md` has the rule."""

import math
import threading
from collections.abc import Callable
from contextlib import ExitStack
from time import monotonic, monotonic_ns
from typing import Any, Protocol, cast

from ..call import inner, nesting
from ..call.attempt import Attempt, WaitingClient
from ..outcome.outcomes import status_of
from ..outcome.results import FAILURE, TIMEOUT
from ..permit import Permit
from ..pool.pool import lock
from ..rejected import Rejected
from ..retries import UNAVAILABLE, last_earning
from ..service import Service
from .contender import Contender, NoRoomError, Work
from .lateness import COST, WIN_GAIN, Lateness

Place = tuple[Service, Work]  # The service or endpoint that must permit a second attempt, and how to make it.


class RepeatingClient(WaitingClient, Protocol):
    """The part of `Client` that repeatable calls need."""

    _counting: threading.RLock

    def _lateness_of(self, path: str) -> Lateness: ...
    def _take_retry(self, path: str, is_quick: bool) -> Callable[[], None] | None: ...
    def _report_second_attempt(self, path: str, *, is_late: bool, has_saved: bool) -> None: ...


class Repetition:
    """One repeatable call. `elsewhere` gets the first attempt, and finds the place of the second."""

    first: Contender

    def __init__(self, client: RepeatingClient, path: str, elsewhere: Callable[[Contender], Place | None]) -> None:
        self._client, self._path, self._elsewhere = client, path, elsewhere
        self._lateness, self._outer = client._lateness_of(path), inner.observers.get()
        self._is_late = self._follows_quick_failure = False
        self.late_after = self._lateness.late_after
        self.deadline = math.inf  # The caller's, by `monotonic`.
        self.second: Contender | None = None
        self.winner: Contender | None = None

    def begin(self, permit: Permit, work: Work) -> Contender:
        """Returns the first attempt, which has yet to run."""
        self._client._earn_retry(self._path)
        last_earning.set((self._path, monotonic()))
        self.first = Contender(self._path, permit, work, self._outer)
        return self.first

    def finish(self) -> Any:
        """Completes a synchronous call whose first attempt has ended."""
        first = winner = self.first
        if first.has_failed() and first.calls.outcome != TIMEOUT and (second := self.begin_second()):
            second.run()
            self.withdraw_if_unsent()
            winner, loser = (second, first) if second.has_succeeded() or second.is_interrupted() else (first, second)
            self.settle(winner)
            loser.discard(winner.value)
        else:
            self.settle(first)
        return winner.result()

    def begin_second(self) -> Contender | None:
        """Returns the second attempt if it may start now. Otherwise nothing is spent or counted."""
        client, first = self._client, self.first
        if monotonic() >= self.deadline or not self._is_closed() or (place := self._elsewhere(first)) is None:
            return None
        target, work = place
        if any(_has_waiting_calls(client, path, target) for path in {self._path, target.path}):
            return None
        self._is_late = first.scope.is_running
        is_plain_failure = not self._is_late and first.calls.outcome == FAILURE and first.calls.kind not in UNAVAILABLE
        self._follows_quick_failure = is_plain_failure and client._is_quick(self._path, first.seconds)
        with ExitStack() as refunds:
            if not self._pay(refunds) or (permit := _spare_permit(client, target)) is None:
                return None
            self._refunds = refunds.pop_all()
        permit._request, permit._was_guard = first.permit._request, True
        self.second = Contender(self._path, permit, work, self._outer)
        return self.second

    def withdraw_if_unsent(self) -> None:
        """Undoes `begin_second` if the attempt has found no connection."""
        if self.second and isinstance(self.second.error, NoRoomError):
            self.second = None
            self._refunds.close()

    def elapsed(self) -> float:
        """Returns the seconds since the first attempt began."""
        return (monotonic_ns() - self.first.began) / 1e9

    def settle(self, winner: Contender | None) -> None:
        """Learns from the call, and reports its second attempt. The caller gets the result of `winner`."""
        client, second, self.winner = self._client, self.second, winner
        for attempt in filter(None, (self.first, second)):
            # A generator or a future has not answered yet.
            if attempt.has_succeeded() and (attempt.permit._moment is None or status_of(attempt.value)):
                with client._counting:
                    self._lateness.record_success(attempt.seconds)
        if second is None:
            return
        has_saved = winner is second and second.has_succeeded()
        if has_saved and self._is_late:
            _earn(client, self._lateness, WIN_GAIN)
        if self._follows_quick_failure and (has_saved or second.calls.has_failed):
            client._record_retry(self._path, has_saved)
        client._report_second_attempt(self._path, is_late=self._is_late, has_saved=has_saved)

    def _is_closed(self) -> bool:
        if self.first.permit._probe is not None or nesting.follows_honoured_call(self._path):
            return False
        self._client._refresh_state(self._path, is_awaited=True)
        return self._client._known_state(self._path)[0] in ("closed", "unknown")

    def _pay(self, refunds: ExitStack) -> bool:
        if self._is_late:
            with self._client._counting:
                if not self._lateness.spend():
                    return False
            refunds.callback(_earn, self._client, self._lateness, COST)
        if refund := self._client._take_retry(self._path, self._follows_quick_failure):
            refunds.callback(refund)
        return refund is not None


class _UnsuitableError(Exception):
    """The permit is a probe, or a drill delays it."""


def _earn(client: RepeatingClient, lateness: Lateness, credit: int) -> None:
    with client._counting:
        lateness.earn(credit)


def _has_waiting_calls(client: RepeatingClient, path: str, target: Service) -> bool:
    with lock[0]:
        if any((queue := client._queues.active.get((path, is_job))) and queue.calls for is_job in (False, True)):
            return True
        if (account := target._account) is None:
            return False
        lacks_connections = bool(account.connections and account.connections.pool.waiting)
        return lacks_connections or any(worker.account.service is account.service for worker in tuple(account.pool.waiting))


def _spare_permit(client: RepeatingClient, target: Service) -> Permit | None:
    try:
        return nesting.acquire(target, True, nesting.Unentitled(_obtain, client))
    except Rejected, _UnsuitableError:
        return None


def _obtain(client: RepeatingClient, target: nesting.Nestable) -> Permit:
    service = cast(Service, target)
    attempt = Attempt(client, service, WAIT_US, is_queued=False)
    permit = service._acquire_nested_at_once() or attempt.make()
    if attempt.delay or permit._probe is not None:
        permit.cancel()
        raise _UnsuitableError
    return permit


WAIT_US = 1  # The agent counts no rejection for a call that states a wait.
