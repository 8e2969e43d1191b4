"""Gets a worker for a call, and then its permit. Threads and asyncio tasks take the same steps, but wait differently."""

import functools
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from time import monotonic_ns
from typing import TYPE_CHECKING, Protocol

from ..base import loops
from ..base.alarms import AsyncioAlarm, ThreadAlarm
from ..base.wire import ENFORCE, OFF
from ..permit import Permit
from ..pool import origins, sizes, slots
from ..pool.accounts import Accounts
from ..pool.connections import ConnectionShare
from ..pool.pool import Account, Worker, lock
from ..pool.progress import current_request
from ..pool.reserve import ALLOW, LATE_MIN, REJECT
from ..rejected import Rejected
from . import nesting
from .page import PagePermit

if TYPE_CHECKING:
    from ..choose.instances import Instances


class Undecided(Exception):
    """The agent has not decided a call. With `retry_after`, it waits: for a worker of a shared pool, or for overdue calls."""

    def __init__(self, trouble: Exception, pick: int, retry_after: float | None = None) -> None:
        self.trouble = trouble
        self.pick = pick
        self.retry_after = retry_after


class Owner(Protocol):
    """The part of `Client` that an admission needs."""

    _accounts: Accounts
    _instances: dict[str, Instances]

    def _wake_reporter(self, *, is_urgent: bool = True) -> None: ...
    def _without_wait(self, path: str, *, is_allowed: bool) -> Permit: ...
    def _own_rejection(self, path: str, code: str, reason: str, *, is_counted: bool) -> Rejected: ...


class Callee(Protocol):
    """The part of `Service` that an admission needs."""

    path: str
    drilled_until: int

    def _use(self, account: Account) -> None: ...
    def _ask(self, pick: int) -> Permit: ...
    def _without_answer(self, trouble: Exception, *, counts_rejection: bool) -> Permit: ...


class Admission:
    """One call on its way to a permit. `decide` asks the breaker, and is told whether the agent must count the call."""

    _permit: Permit
    _counts_rejection = True

    def __init__(self, client: Owner, service: Callee, decide: Callable[[bool], Permit]) -> None:
        self._client = client
        self._accounts = client._accounts
        self._service = service
        self._decide = decide

    def wait(self) -> Permit:
        """Returns the permit, or raises `Rejected`. It blocks no event loop but that of a single request."""
        alarm = ThreadAlarm()
        with closing(self._steps(alarm.ring, self._may_block)) as steps:
            for seconds in steps:
                alarm.sleep(seconds)
        return self._permit

    async def wait_async(self) -> Permit:
        """Like `wait`, for a task."""
        if loops.asyncio_loop() is None:
            return self.wait()
        alarm = AsyncioAlarm()
        with closing(self._steps(alarm.ring, lambda: True)) as steps:
            for seconds in steps:
                await alarm.sleep(seconds)
        return self._permit

    def _may_block(self) -> bool:
        if nesting.can_await.get() and loops.asyncio_loop() is not None:
            raise nesting.MustWaitError(self.wait_async)
        return loops.may_block() or origins.is_in_request()

    def _steps(self, wake: Callable[[], None], may_wait: Callable[[], bool]) -> Generator[float]:
        """Gets the permit, and yields the seconds of each wait on the way. `wake` ends a wait early."""
        worker = new_worker(self._client, self._service)
        account = worker.account
        nesting.share_worker(worker)
        try:
            nesting.borrow_slot(worker)
            if (ticket := worker.slot.ticket if worker.slot else None) != slots.borrowed.get():
                slots.borrowed.set(ticket)
            while account.connections and (until := self._connect(worker, account.connections, wake, may_wait)):
                # A call that rests frees its connection without waking this one.
                yield min(max(until - monotonic_ns(), 0), LATE_MIN) / 1e9
            is_shared, has_orphans = bool(account.pool.size.group), self._accounts.has_orphans(account)
            is_left_to_agent = is_shared and not has_orphans
            may_be_local = False
            if is_left_to_agent:
                with lock[0]:
                    may_be_local = self._accounts.local_calls.allow(account, worker.request)
                    worker.take()
            yield from self._wait_for_room(worker, wake, may_wait)
            if has_orphans:
                self._send_within_limit(worker)
            origin = (worker.request_number(), worker.depth) if is_shared else (0, 0)
            if undecided := (yield from self._ask(origin, is_shared and not may_be_local, may_wait)):
                if is_left_to_agent and undecided.retry_after is None:
                    worker.give_back()
                    yield from self._wait_for_room(worker, wake, may_wait)
                self._permit = self._without_answer(worker, undecided)
            elif may_be_local and isinstance(self._permit, PagePermit):
                with lock[0]:
                    self._accounts.local_calls.add(worker)
        except BaseException:
            worker.end()
            raise
        worker.send()
        account.reserve.record_sent(account.endpoint, monotonic_ns())
        self._permit._worker = worker

    def _ask(
        self, origin: tuple[int, int], needs_permit: bool, may_wait: Callable[[], bool]
    ) -> Generator[float, None, Undecided | None]:
        """Gets the permit from the page or the agent, or returns why it has none."""
        decide = functools.partial(self._ask_breaker, needs_permit)
        while True:
            if origin != origins.asking.get():
                origins.asking.set(origin)
            try:
                self._permit = decide()
            except Undecided as undecided:
                if undecided.retry_after is None or not may_wait():
                    # Its traceback would keep this frame, and with it a dropped permit.
                    return undecided.with_traceback(None)
                decide = functools.partial(self._service._ask, undecided.pick)
                yield undecided.retry_after
            else:
                return None

    def _ask_breaker(self, is_counted: bool) -> Permit:
        return self._decide(is_counted)

    def _wait_for_room(self, worker: Worker, wake: Callable[[], None], may_wait: Callable[[], bool]) -> Iterator[float]:
        while until := self._take(worker, wake, may_wait):
            yield max(until - monotonic_ns(), 0) / 1e9

    def _connect(
        self, worker: Worker, share: ConnectionShare, wake: Callable[[], None], may_wait: Callable[[], bool]
    ) -> int | None:
        """Takes a connection of the service's own pool, or returns until when to wait for it. Raises `Rejected`."""
        with lock[0]:
            mode, _ = self._accounts.limits(worker.account.path)
            admission = ALLOW if mode == OFF or worker.has_connection else worker._admit_to(share)
            if admission == REJECT:
                self._count_rejection(worker.account, mode)
            if admission == ALLOW or mode != ENFORCE or not (admission == REJECT or may_wait()):
                worker._take_connection()
                return None
            if admission != REJECT:
                worker.wait_for_connection(share, wake)
                return admission
            worker.release()
        raise self._pool_full(share.fullness())

    def _count_rejection(self, account: Account, mode: int) -> None:
        account.rejected += mode == ENFORCE
        account.would_reject += mode != ENFORCE
        report_use(self._client, account, is_urgent=mode == ENFORCE and account.rejected == 1)

    def _take(self, worker: Worker, wake: Callable[[], None], may_wait: Callable[[], bool]) -> int | None:
        """Takes the worker, or returns until when to wait for it. Raises `Rejected`."""
        account, pool = worker.account, worker.account.pool
        with lock[0]:
            if worker.is_taken:
                return None
            mode, _ = self._accounts.limits(account.path)
            until = worker.awaits_agent()
            admission = until or (ALLOW if mode == OFF else worker.admit())
            if admission == REJECT:
                self._count_rejection(account, mode)
            if admission == ALLOW or not (until or mode == ENFORCE) or not (admission == REJECT or may_wait()):
                worker.take()
                if pool.waiting:
                    pool.hand_over()
                return None
            if admission != REJECT:
                worker.wait(wake)
                return admission
            held = pool.holding_requests + pool.queued
            worker.release()
            if account.endpoint.answer_due:
                pool.hand_over()
        raise self._pool_full(f"{held} of {pool.workers} workers")

    def _pool_full(self, held: str) -> Rejected:
        reason = f"slow calls hold {held}, and the rest are reserved"
        if monotonic_ns() < self._service.drilled_until:
            rejected = self._rejection("drill", f"drill in progress: {reason}")
            rejected.is_drill = True
            return rejected
        return self._rejection("pool_full", reason)

    def _rejection(self, code: str, reason: str) -> Rejected:
        return self._client._own_rejection(self._service.path, code, reason, is_counted=self._counts_rejection)

    def _send_within_limit(self, worker: Worker) -> None:
        """Applies the last `max_concurrent`, where the agent cannot. Raises `Rejected`."""
        path = self._service.path
        # A borrowed slot already counts for the service.
        is_instance = worker.slot is None and path.rpartition("/")[0] in self._client._instances
        with lock[0]:
            most = self._accounts.reached_limit(path, is_instance=is_instance)
            if not most or worker.has_slot():
                worker.send()
        if not worker.is_sent:
            raise self._rejection("max_concurrent", f"{most} call{'s' * (most > 1)} in flight (max_concurrent)")

    def _without_answer(self, worker: Worker, undecided: Undecided) -> Permit:
        if undecided.retry_after is None:
            self._send_within_limit(worker)
            return self._service._without_answer(undecided.trouble, counts_rejection=self._counts_rejection)
        return self._client._without_wait(self._service.path, is_allowed=worker.account.pool.size.source >= sizes.SERVER)


def spare_worker(client: Owner, service: Callee) -> Worker | None:
    """Returns a worker for a call that the page allows, if the rule need not decide."""
    with lock[0]:
        account, request = _locate(client, service)
        is_shared = account.pool.size.group
        is_ample = client._accounts.local_calls.allow(account, request) if is_shared else account.pool.held < account.pool.half
        if account.endpoint.shortage or account.connections or not is_ample:
            return None
        worker = _worker_for(client, account, request)
        if is_shared:
            client._accounts.local_calls.add(worker)
        worker.take(is_sent=True)
    return worker


def new_worker(client: Owner, service: Callee) -> Worker:
    """Returns a worker that does not count yet."""
    with lock[0]:
        return _worker_for(client, *_locate(client, service))


def account_of(client: Owner, service: Callee) -> Account:
    """Returns where a new call would count."""
    with lock[0]:
        return _locate(client, service)[0]


def _locate(client: Owner, service: Callee) -> tuple[Account, origins.Request | None]:
    """Returns a new call's account and request. It releases an idle worker, so that they do not pile up. This needs `lock`."""
    size, request = sizes.locate(client._accounts.workers)
    account = client._accounts.account(service.path, size)
    service._use(account)
    report_use(client, account)
    if idle := account.pop_idle():
        idle.release()
    return account, request if account.pool.counts_requests else None


def _worker_for(client: Owner, account: Account, request: origins.Request | None) -> Worker:
    worker = Worker(account)
    if request:
        worker.serve(request, functools.partial(_note_ended, client))
    elif (scope := current_request()) and scope.is_live:
        worker.join(scope)
    return worker


def _note_ended(client: Owner, request: int) -> None:
    client._accounts.note_ended(request)
    client._wake_reporter()


def report_use(client: Owner, account: Account, *, is_urgent: bool = False) -> None:
    """Has an account reported."""
    if client._accounts.note_use(account, is_urgent=is_urgent):
        client._wake_reporter(is_urgent=is_urgent)
