"""Takes one call through its queue. Threads and tasks take the same steps, but sleep differently."""

import threading
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from time import monotonic, monotonic_ns
from typing import cast

from ..base import forks
from ..base.alarms import Alarm
from ..base.wire import JOB_WAIT_US
from ..call import nesting
from ..call.admission import account_of, new_worker, report_use
from ..call.attempt import Attempt, WaitingClient
from ..outcome.marks import Mark, set_mark
from ..permit import Permit
from ..pool import servers, sizes
from ..pool.pool import Account, lock
from ..pool.reserve import PATIENCE_MIN
from ..rejected import Rejected
from ..service import Service
from .queues import Lane, Refusal


class _RefusedError(Exception):
    """The call has to wait."""


class Waiter:
    """A call with a wait, on its way to a permit."""

    permit: Permit
    _refusal: Refusal

    def __init__(self, client: WaitingClient, service: Service, wait: float, alarm: Alarm, *, is_guard: bool) -> None:
        self._client, self._queues = client, client._queues
        # Inside an endpoint's guard, a call to the parent needs a permit for that endpoint.
        self._service = self._target = service
        self._wait_us, self._until = microseconds(wait), monotonic() + wait
        self._alarm = alarm
        self._is_guard = is_guard
        self._is_queued = False
        self._delay = 0.0
        self._closings = self._queues.closings

    @contextmanager
    def sleeps(self) -> Iterator[Iterator[float]]:
        """Provides the seconds of each sleep on the alarm. They end by setting `permit`, or raise `Rejected`."""
        try:
            with closing(self._steps()) as steps:
                yield steps
        except Rejected as rejected:
            self._service._announce_rejection(rejected)
            raise
        except BaseException as error:
            if hasattr(self, "permit"):
                self.permit.cancel()
            # Celery's soft time limit is an ordinary exception, which would cause a retry or a fallback.
            set_mark(error, Mark(self._service.path, monotonic_ns(), threading.get_ident(), is_callers=True))
            raise
        self._service._announce(self.permit)

    def _steps(self) -> Generator[float]:
        if not self._attempt(self._service):
            if self._gives_up():
                raise self._rejection(self._refusal, account_of(self._client, self._target))
            if self._refusal.is_pause():
                self._until += max(PATIENCE_MIN / 1e9 - self._wait_us / 1e6, 0)
            with nesting.without_permits(self._service.path, self._is_guard), self._holding_worker() as account:
                while not (yield from self._wait_in_queue(account)):
                    # The caller's deadline ends this sleep, unless it is extended.
                    yield from _sleep_until(min(monotonic() + self._alarm.time_left(), self._until))
            self.permit._note_wait()
            # An outer guard recognizes inner calls by their later start.
            self.permit._began = monotonic_ns()
        if self._delay:
            yield from _sleep_until(monotonic() + self._delay)

    def _wait_in_queue(self, account: Account) -> Generator[float, None, bool]:
        """Returns True with a permit, or False if the caller's deadline leaves too little time for the call."""
        left, lane = self._alarm.time_left(), None
        too_late = monotonic() + left - min(account.reserve.slow() / 1e9, left / 2)
        try:
            with lock[0]:
                lane = arrive(self._client, self._target.path, self._wait_us)
                if not lane.calls:
                    lane.note_refusal(self._refusal)
                self._is_queued = self._queues.join(lane, self._alarm, self._until)
            self._client._wake_reporter(is_urgent=False)
            while self._is_queued and not self._is_closed() and (now := monotonic()) < self._until:
                if now >= too_late:
                    self._refusal = lane.refusal
                    return False
                with lock[0]:
                    due = lane.due if lane.head() is self._alarm else self._until
                if now < due:
                    yield min(min(due, self._until, too_late) - now, SLEEP_MAX)
                    continue
                is_allowed = self._attempt(self._service)
                with lock[0]:
                    if is_allowed:
                        lane.note_grant(is_guarded=self.permit.guarded)
                        return True
                    lane.note_refusal(self._refusal)
                    if self._gives_up():
                        # The calls behind it must not hold their workers either.
                        lane.due = 0.0
                        break
            raise self._rejection(lane.refusal, account)
        finally:
            if lane is not None:
                self._queues.leave(lane, self._alarm)

    def _gives_up(self) -> bool:
        return self._wait_us <= JOB_WAIT_US and self._refusal.is_hang()

    def _is_closed(self) -> bool:
        return self._closings != self._queues.closings

    def _attempt(self, service: Service) -> bool:
        """Returns whether the call has borrowed a permit or got its own."""
        forks.check()
        try:
            self.permit = nesting.acquire(service, self._is_guard, self._own_permit)
        except _RefusedError:
            return False
        return True

    def _queue_for(self, service: Service) -> Service:
        """Returns in whose queue the call waits for a permit of this service."""
        return service

    def _own_permit(self, target: nesting.Nestable) -> Permit:
        service = cast(Service, target)
        if not self._is_queued:
            self._target = self._queue_for(service)
            lane = arrive(self._client, self._target.path, self._wait_us)
            if lane.calls and not self._client._continues_request(service.path):
                self._refusal = lane.refusal
                raise _RefusedError
        attempt = Attempt(self._client, service, self._wait_us, is_queued=self._is_queued)
        try:
            permit = service._acquire_nested_at_once() or attempt.make()
        except Rejected as rejected:
            self._refusal = Refusal(rejected, attempt.refuser)
            raise _RefusedError from None
        if self._is_closed() and (self._is_queued or not permit.guarded):
            permit.cancel()
            if not self._is_queued:
                reason = "the client was closed before the agent answered"
                self._refusal = Refusal(Rejected(service.path, "closed", reason, "own", None, code="unconfirmed"), "other")
            raise _RefusedError
        self._delay = attempt.delay
        return permit

    @contextmanager
    def _holding_worker(self) -> Iterator[Account]:
        worker = new_worker(self._client, self._target)
        pool = worker.account.pool
        try:
            nesting.share_worker(worker)
            with lock[0]:
                worker.set_queued(True)
                held = min(pool.holding_requests + pool.queued, pool.workers)
            may_serve_requests = pool.size.source >= sizes.SERVER and pool.size.kind != servers.TASKS
            if may_serve_requests and not pool.size.group and held > pool.workers * CROWDED:
                message = "waiting calls hold %d of %d workers; if this process serves requests, shorten `wait`"
                self._client._warn_once(message, held, pool.workers)
            yield worker.account
        finally:
            worker.end()

    def _rejection(self, refusal: Refusal, account: Account) -> Rejected:
        """Counts and builds the rejection."""
        with lock[0]:
            if refusal.by == "agent":
                self._queues.count_rejection(arrive(self._client, self._target.path, self._wait_us))
            elif refusal.by == "reserve":
                account.rejected += 1
                report_use(self._client, account, is_urgent=account.rejected == 1)
        is_late = refusal.code == "unconfirmed"
        if tally := self._target.placed if is_late else None:
            tally.count_refusal()
        self._client._count(rejected=tally is None, late=is_late)
        rejected = refusal.rejection()
        rejected._is_by_close = self._is_closed()
        return rejected


def arrive(client: WaitingClient, path: str, wait_us: int) -> Lane:
    """Returns the lane for a call, and has a new queue reported."""
    with lock[0]:
        lane = client._queues.arrive(path, wait_us, nesting.slot_for(path))
    if not lane.queue.report_due:
        client._wake_reporter(is_urgent=False)
    return lane


def microseconds(wait: float) -> int:
    """Returns a wait as the agent gets it."""
    return max(round(min(wait, WAIT_MAX) * 1e6), 1)


def _sleep_until(moment: float) -> Iterator[float]:
    """Sleeps at least once, which delivers a pending cancellation. A late ring does not end it."""
    yield 0.0
    while (left := moment - monotonic()) > 0:
        yield min(left, SLEEP_MAX)


CROWDED = 3 / 4
SLEEP_MAX, WAIT_MAX = 86_400.0, 365 * 86_400.0  # Seconds. Every timer accepts the first.
