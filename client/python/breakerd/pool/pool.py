"""Counts the workers that calls hold in a pool, and passes free ones to waiting calls.

A lock would double the cost of a call. So while a pool is at most half full, a success leaves its `Worker` counted, on a stack
from which the service's next call pops it. Those idle workers are reclaimed before they could affect a decision.

The rule counts requests: those that the server announces in `origins`, or else the scopes in `scope_counts`.

The agent counts a shared pool by its permits. A process that uses under half of its part makes *local* calls instead, which
have no permit, and reports only their number. It may do so for a second after a call with a permit has ended in time. So the
agent keeps learning the latency, and decides every call once the service is slow.
"""

import math
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from time import monotonic_ns

from ..base import forks
from ..outcome.results import CANCELLED, IGNORED, SUCCESS
from . import origins
from .connections import ConnectionShare
from .origins import Request, numbers
from .progress import RequestScope
from .reserve import ALLOW, FIRST_SAMPLES, REJECT, SAMPLE_EVERY, Endpoint, Reserve, Role, Usage
from .scope_counts import Level, ScopeCounts
from .servers import TASKS, UNKNOWN
from .sizes import SERVER, Size
from .slots import HeldSlot, Ticket


class Pool(Level):
    """The workers of one size and source, for all clients of the process. Its methods need `lock`."""

    def __init__(self, size: Size) -> None:
        super().__init__()
        self.size = size
        # The agent applies the rule to a shared pool. Without one, each process protects its own threads.
        self.workers = min(size.threads, size.workers) if size.group else size.workers
        self.counts_requests = size.kind != UNKNOWN and size.workers > 1 and origins.is_tracked
        self.counts_scopes = size.source >= SERVER and size.workers > 1 and not self.counts_requests
        self.role: Role = (
            "server" if size.source == SERVER or size.kind != UNKNOWN else "unknown" if size.source > SERVER else "job"
        )
        self.half = self.workers // 2 if self.workers > 1 else sys.maxsize  # Less `queued`.
        if size.group:
            self.half = max(math.ceil(size.part / 2) - 1, 0)
        self.queued = 0  # The workers whose calls wait for a permit.
        self.waiting: dict[Worker, Callable[[], None]] = {}  # In order, each with the function that wakes its caller.
        self.reusing: weakref.WeakSet[Account] = weakref.WeakSet()
        # Reused workers that have yet to join their scopes, by id. Most end before that matters, and take no lock.
        self.joining: dict[int, tuple[weakref.ref[Worker], RequestScope]] = {}

    def join_scopes(self) -> None:
        """Makes the counts of requests exact."""
        while self.joining:
            with suppress(KeyError):
                _, (reference, request) = self.joining.popitem()
                if worker := reference():
                    worker.join(request)

    def reclaim(self) -> None:
        """Releases all idle workers."""
        while self.reusing:
            with suppress(KeyError):
                self.reusing.pop().reclaim()

    def hand_over(self) -> None:
        """Admits the waiting calls that now have room. The first one to be rejected is woken, and it wakes the next."""
        without_room = set()
        for worker in tuple(self.waiting):
            alike = (worker.account, worker.request)
            # The rest of a request may have been admitted with an earlier call.
            if alike in without_room or not (wake := self.waiting.get(worker)):
                continue
            admission = worker.awaits_agent() or worker.admit()
            if admission != ALLOW:
                without_room.add(alike)
            elif worker in self.waiting:
                worker.take()
            if admission in (ALLOW, REJECT):
                wake()


class ServiceUse(Level):
    """One client's calls to all names of a service in one pool."""

    def __init__(self, size: Size, reserve: Reserve | None) -> None:
        super().__init__()
        self.pool = _pools.setdefault(size, Pool(size))
        self.reserve = reserve or Reserve(is_task_queue=size.kind == TASKS)
        self.learned_by_agent: tuple[int, ...] = (0, 0, 0)
        self.queued = 0


class Account(Level):
    """One client's calls to one name in one pool. Its methods need `lock`."""

    def __init__(self, path: str, service: ServiceUse) -> None:
        super().__init__()
        self.path = path
        self.service = service
        self.pool, self.reserve = service.pool, service.reserve
        self.endpoint = Endpoint()
        self.connections: ConnectionShare | None = None  # If the service has a pool of its own.
        self.sent = 0  # The calls in flight that the breaker has allowed, and the idle workers.
        self.idle: deque[Worker] = RequestStack() if self.pool.counts_requests else deque()
        self.local_until = 0  # Until then, calls in a shared pool may be local.
        self.reuse_until = 0  # Until then, a success only appends its worker to `idle`.
        self.rejected = self.would_reject = 0  # Since the last report.

    def reclaim(self) -> None:
        """Releases the idle workers, so that the next call takes the slow path."""
        self.reuse_until = 0
        while worker := self.pop_idle():
            worker.release()

    def hand_over(self) -> None:
        """Admits the calls that wait for a worker or a connection, if they now have room."""
        if self.pool.waiting:
            self.pool.hand_over()
        if self.connections:
            self.connections.pool.hand_over()

    def count_sent(self, change: int) -> None:
        """Adds or removes a slot that an outer guard keeps."""
        self.sent += change

    def pop_idle(self) -> Worker | None:
        """Takes an idle worker. This needs no lock."""
        try:
            return self.idle.popleft() if self.idle else None
        except IndexError:
            return None

    def record_end(self, now: int, worker: Worker, outcome: int, took_us: int) -> None:
        """Learns from a call."""
        pool, is_answer = self.pool, outcome in (SUCCESS, IGNORED)
        self.reclaim()
        is_in_time = self.reserve.record_end(self.endpoint, now, worker.usage(), took_us * 1000, is_answer=is_answer)
        is_usual = is_in_time and self.reserve.samples >= FIRST_SAMPLES
        if not (is_usual and worker.is_local):
            self.local_until = now + LOCAL_FOR if is_usual else 0
        if self.connections and is_answer:
            self.connections.pool.rule.record_answer(self.connections.name, now, took_us * 1000, self.reserve)
        if is_usual and pool.held < pool.half and not (pool.waiting or self.connections):
            self.reuse_until = min(now + SAMPLE_EVERY, self.local_until)
            pool.reusing.add(self)


class RequestStack(deque["Worker"]):
    """The idle workers of a pool that counts requests. Each counts as one, so it can stand for a request's only call."""

    def pop(self) -> Worker:  # type: ignore[override]
        """Assigns a worker to the running request, or raises `IndexError`."""
        request = origins.current()
        with lock[0]:
            if request is None or request.calls:
                raise IndexError("not the only call of a request")
            worker = self.popleft()
            account = worker.account
            request.calls[id(worker)] = worker.detach
            request.counts = {account.pool: 1, account.service: 1, account: 1}
            worker.request, worker.number = request, request.number
            if not request.is_running:
                worker.detach(request)
        return worker

    def append(self, worker: Worker) -> None:
        """Takes a worker from its request, or else ends it."""
        # At exit, a stopped thread may hold the lock.
        if sys.is_finalizing():
            return
        with lock[0]:
            request = worker.request
            if request and worker.number and len(request.calls) == 1:
                request.calls, request.counts, worker.request = {}, {}, None
                self.appendleft(worker)
            else:
                worker.end()


class ScopeExit:
    """Replaces the stack of a worker in a scope, so that other calls need not check for one when they end."""

    def append(self, worker: Worker) -> None:
        """Takes a worker from its scope, and makes it idle."""
        if worker.account.pool.joining.pop(id(worker), None) is None:
            # At exit, a stopped thread may hold the lock.
            if sys.is_finalizing():
                return
            forks.check()
            with lock[0]:
                scope, worker.scope = worker.scope, None
                if scope is not None and worker._counted[0]:
                    scope.count(worker._place, -1)
        worker.stack = idle = worker.account.idle
        idle.append(worker)


class Worker:
    """A call's place in a pool. It counts while the call is in flight, unless an inner call stands for it."""

    __slots__ = (
        "__weakref__",
        "_counted",
        "_counts_connection",
        "_inner_calls",
        "_is_queued",
        "_is_waiting",
        "_outer",
        "_place",
        "account",
        "depth",
        "detach",
        "has_connection",
        "is_active",
        "is_local",
        "is_sent",
        "is_taken",
        "number",
        "reference",
        "request",
        "scope",
        "slot",
        "stack",
    )

    def __init__(self, account: Account) -> None:
        self.account = account
        self.reference = weakref.ref(self)  # A dropped permit must still release it.
        self._place = (account.pool, account.service, account)
        self.stack: deque[Worker] | ScopeExit = account.idle  # Where it becomes idle.
        self.is_active = True  # False while the call rests, and after its end.
        self.is_taken = self.is_sent = self.is_local = self._is_queued = False
        self.has_connection = self._counts_connection = self._is_waiting = False
        self._outer: Worker | None = None
        self._inner_calls = 0
        self.request: Request | None = None
        self.scope: ScopeCounts | None = None  # Only without `request`.
        self.slot: HeldSlot | None = None  # The one that it has borrowed.
        # What the agent counts it as: a number for its request, which is 0 in the background, and the calls around it.
        self.number, self.depth = next(numbers), 0
        self._counted = (False, False)  # What it adds to `held` and `sent`.

    def serve(self, request: Request, on_detach: Callable[[int], None]) -> None:
        """Counts together with the other calls of a request, until that ends. This needs `lock`."""
        reference = self.reference

        def detach(ended: Request) -> None:
            with lock[0]:
                if (worker := reference()) and worker.request is ended:
                    worker.number = 0
                    worker._recount()
                    worker.account.pool.hand_over()
            on_detach(ended.number)

        request.calls[id(self)] = self.detach = detach
        self.request, self.number = request, request.number if request.is_running else 0

    def join(self, request: RequestScope) -> None:
        """Counts together with the other calls of a scope. This needs `lock`."""
        pool = self.account.pool
        # In a pool of the default size, that matters only when it is busy.
        if not (pool.counts_scopes or (pool.size.source < SERVER and pool.held >= pool.half)):
            return
        if self.scope is None:
            self.scope = request.counts = scope = request.counts or ScopeCounts()
            self.stack = SCOPE_EXIT
            if self._counted[0]:
                scope.count(self._place, 1)

    def join_later(self, request: RequestScope) -> None:
        """Like `join`, but without the lock."""
        if request.is_live and self.scope is None and self.account.pool.counts_scopes:
            self.stack = SCOPE_EXIT
            self.account.pool.joining[id(self)] = self.reference, request

    def request_number(self) -> int:
        """Returns the request that the agent counts it for. An inner call belongs to that of the outer one."""
        if self._outer and not self.request:
            return self._outer.request_number()
        return self.scope.number if self.scope else self.number

    def usage(self, *, with_waiting: bool = False) -> Usage:
        """Returns the use of the pool by other requests. This needs `lock`.

        A server that counts its requests cannot have a crowd, so the waiting ones are left out unless `with_waiting` is set.
        """
        self.account.pool.join_scopes()
        account, scope = self.account, self.scope
        pool, service, own = account.pool, account.service, self._own_calls()
        waiting = own_waiting = scoped_waiting = parallel = 0
        if pool.waiting_requests and (with_waiting or pool.size.kind == UNKNOWN):
            waiting = pool.waiting_requests - (scope.waits_at(pool) if scope else self._is_waiting)
            own_waiting = service.waiting_requests - (scope.waits_at(service) if scope else self._is_waiting)
            scoped_waiting = service.waiting_scopes - (scope.waits_at(service) if scope else 0)
        # A server's threads are not connections, and parallel calls do not lift their reserve.
        if account.parallel and pool.size.source != SERVER:
            parallel = account.parallel - (scope.in_flight.get(account, 1) - 1 if scope else 0)
        return Usage(
            pool.workers,
            pool.holding_requests - (pool in own),
            service.holding_requests - (service in own),
            account.holding_requests - (account in own),
            waiting,
            own_waiting,
            service.scoped - (scope is not None and service in own),
            scoped_waiting,
            parallel,
            scope is not None,
            account in own,
            bool(account.connections),
        )

    def rest_of_request(self, calls: Iterable[Worker]) -> list[Worker]:
        """Returns those of the waiting calls that have its scope and name. This needs `lock`."""
        if self.scope is None or self.account not in self.scope.waiting:
            return []
        return [call for call in tuple(calls) if call.scope is self.scope and call.account is self.account]

    @property
    def is_held(self) -> bool:
        """Whether it counts in the pool."""
        return self._counted[0]

    def awaits_agent(self) -> int | None:
        """Returns until when it waits for what the agent knows. This needs `lock`."""
        account = self.account
        if account.reserve.samples:
            return None
        until = account.reserve.awaits_agent(monotonic_ns(), self.usage())
        return None if account.pool.size.group else until

    def admit(self, *, is_attempt: bool = False, is_queued: bool = False, is_job: bool = False) -> int:
        """Applies the rule. Queued calls do not count against an attempt, or they could deadlock. This needs `lock`."""
        account, pool = self.account, self.account.pool
        if pool.held < pool.half or not self.number or account in self._own_calls():
            return ALLOW
        pool.reclaim()
        usage = self.usage()
        if pool.queued and not is_attempt:
            is_own_queued = self.request is not None and (pool, QUEUED) in self.request.counts
            usage = usage._replace(total=usage.total + pool.queued - is_own_queued)
        if pool.queued and is_attempt and pool.size.kind == UNKNOWN:
            usage = usage._replace(
                waiting=usage.waiting + pool.queued - is_queued,
                own_waiting=usage.own_waiting + account.service.queued - is_queued,
            )
        return account.reserve.admit(account.endpoint, monotonic_ns(), usage, "job" if is_job else pool.role)

    def wait(self, wake: Callable[[], None]) -> None:
        """Joins the queue, or keeps its place. This needs `lock`."""
        pool, service = self.account.pool, self.account.service
        pool.waiting[self] = wake
        if not self._is_waiting:
            self._set_waiting(True)
            # Calls with and without a scope see different crowds, so this one may have completed that of the others.
            if service.waiting_scopes:
                pool.hand_over()

    def wait_for_connection(self, share: ConnectionShare, wake: Callable[[], None]) -> None:
        """Joins the queue of the service's own pool, or keeps its place. This needs `lock`."""
        share.wait(self, wake)
        self._set_waiting(True)

    def set_queued(self, is_queued: bool) -> None:
        """Sets whether it stands for a call that waits for its permit. This needs `lock`."""
        pool = self.account.pool
        change, self._is_queued = is_queued - self._is_queued, is_queued
        workers = self.request.count((pool, QUEUED), change) if self.request else change
        self.account.service.queued += change
        pool.queued += workers
        pool.half -= workers
        pool.reclaim()

    def stand_for(self, outer: Worker) -> None:
        """Counts instead of an enclosing call while this one is active. This needs `lock`."""
        self._outer = outer
        if self.account.pool.size.group:
            self.number, self.depth = self.number if self.request else outer.number, outer.depth + 1
        outer._lend(1)

    def take(self, *, is_sent: bool = False) -> None:
        """Begins to count. Its request then has a worker, and does not wait behind others. This needs `lock`."""
        self._begin(is_sent)
        if waiting := self.account.pool.waiting:
            for worker in self.rest_of_request(waiting):
                if wake := waiting.get(worker):
                    worker._begin(is_sent=False)
                    wake()

    def give_back(self) -> None:
        """Undoes `take`."""
        with lock[0]:
            self.is_taken = False
            self._recount()

    def keep_slot(self, ticket: Ticket | None) -> HeldSlot:
        """Makes its slot outlast the call. This needs `lock`."""
        self.slot = HeldSlot(self.account.path, ticket, self.slot, self.account.count_sent)
        self._recount()
        return self.slot

    def has_slot(self) -> bool:
        """Returns whether a borrowed slot counts in its place for `max_concurrent`."""
        return self.slot is not None and self.slot.path == self.account.path

    def send(self) -> None:
        """Begins to count for `max_concurrent` too."""
        if not self.is_sent:
            with lock[0]:
                self.is_sent = True
                self._recount()

    def set_resting(self, is_resting: bool) -> None:
        """Stops or resumes counting. It wakes no call, because this one may resume at once."""
        if self.is_active and self.is_taken and not is_resting:
            return
        forks.check()
        with lock[0]:
            self._set_active(self.is_taken and not is_resting)

    def answer(self, took_us: int | None) -> None:
        """Learns from a stream's headers, and frees its slot. If the stream resumes, it counts only in the pool."""
        account = self.account
        forks.check()
        with lock[0]:
            self.is_sent = False
            self._set_active(False)
            self._return_slot()
            if took_us is not None and self.number:
                account.record_end(monotonic_ns(), self, SUCCESS, took_us)
            account.hand_over()

    def end(self, outcome: int = CANCELLED, took_us: int | None = None) -> None:
        """Ends the call. Its owner must not use the worker afterwards."""
        account, now = self.account, monotonic_ns()
        if not self.is_sent and outcome == SUCCESS:
            # `answer` has recorded it.
            outcome = CANCELLED
        is_reusable = (
            outcome == SUCCESS and not (self._inner_calls or self.slot) and (self.is_local or not account.pool.size.group)
        )
        if is_reusable and now < account.reuse_until and (self._outer or not self.is_active):
            self._renew()
        if is_reusable and now < account.reuse_until and self.is_active and not self._outer:
            self.stack.append(self)
        # At exit, a stopped thread may hold the lock.
        elif not sys.is_finalizing():
            forks.check()
            with lock[0]:
                outer, self._outer = self._outer if self.is_active else None, None
                self.release()
                if outcome != CANCELLED and took_us is not None and self.number:
                    account.record_end(now, self, outcome, took_us)
                if outer is not None:
                    outer._lend(-1)
                account.hand_over()

    def release(self) -> None:
        """Stops counting for good. This needs `lock`."""
        if pending := self.account.pool.joining.pop(id(self), None):
            self.join(pending[1])
        self._stop_waiting()
        self.is_taken = self.has_connection = False
        if self._is_queued:
            self.set_queued(False)
        self._set_active(False)
        if self.request:
            self.request.calls.pop(id(self), None)
        self._return_slot()

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if (self.is_active or self.slot) and not is_finalizing():
            self.end()

    def _return_slot(self) -> None:
        slot, self.slot = self.slot, None
        if slot:
            slot.take_back()

    def _own_calls(self) -> Container[object]:
        """Returns the levels at which its request has a call in flight."""
        return self.request.counts if self.request else self.scope.in_flight if self.scope else ()

    def _begin(self, is_sent: bool) -> None:
        self._stop_waiting()
        self.is_taken, self.is_sent = True, is_sent
        self._recount()

    def _admit_to(self, share: ConnectionShare) -> int:
        return share.admit(self.usage(with_waiting=True), self.account.reserve)

    def _take_connection(self) -> None:
        self._stop_waiting()
        self.has_connection = True
        self._recount()

    def _stop_waiting(self) -> None:
        if self._is_waiting:
            if self.account.connections:
                self.account.connections.stop_waiting(self)
            self.account.pool.waiting.pop(self, None)
            self._set_waiting(False)

    def _set_waiting(self, is_waiting: bool) -> None:
        change, self._is_waiting = is_waiting - self._is_waiting, is_waiting
        if self.scope is None:
            for level in self._place:
                level.waiting_requests += change
        elif change:
            self.scope.count_waiting(self._place, change)

    def _renew(self) -> None:
        """Makes it count for itself alone, which may end the reuse."""
        if not sys.is_finalizing():
            with lock[0]:
                outer, self._outer = self._outer, None
                self.number, self.depth = self.number and next(numbers), 0
                if outer and self.is_active:
                    outer._lend(-1)
                self._set_active(True)

    def _set_active(self, is_active: bool) -> None:
        if is_active != self.is_active:
            self.is_active = is_active
            if self._outer is not None:
                self._outer._lend(1 if is_active else -1)
            self._recount()

    def _lend(self, calls: int) -> None:
        self._inner_calls += calls
        self._recount()

    def _recount(self) -> None:
        account, pool = self.account, self.account.pool
        is_held = self.is_active and self.is_taken and not self._inner_calls and self.number > 0
        is_sent = self.is_active and self.is_sent and not self.has_slot()
        (was_held, was_sent), self._counted = self._counted, (is_held, is_sent)
        account.sent += is_sent - was_sent
        if change := is_held - was_held:
            for level in self._place:
                level.held += self.request.count(level, change) if self.request else change
            if self.scope:
                self.scope.count(self._place, change)
        if account.connections:
            counts = self.is_active and (self.has_connection or self.is_taken) and not self._inner_calls
            change, self._counts_connection = counts - self._counts_connection, counts
            account.connections.count(change)
        if is_held and pool.held > pool.half:
            pool.reclaim()


def _reset_in_child() -> None:
    """The calls around the fork belong to the parent."""
    lock[0] = threading.RLock()
    for pool in tuple(_pools.values()):
        pool.waiting = {}
    _pools.clear()


SCOPE_EXIT = ScopeExit()
LOCAL_FOR = 1_000_000_000  # Nanoseconds.
QUEUED = "queued"  # With a pool, the key under which a request counts its queued calls.
# Reentrant, because a dropped permit's finalizer can run while it is held. For the same reason shared permits use it too:
# two locks could be taken in either order.
lock = [threading.RLock()]
_pools: weakref.WeakValueDictionary[Size, Pool] = weakref.WeakValueDictionary()
forks.in_child(_reset_in_child)
