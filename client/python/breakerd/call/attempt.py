"""One attempt of a call with a wait or an outer permit. It never waits for a worker, and its refusal is not counted."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from ..base.wire import ENFORCE, JOB_WAIT_US, OFF, PICK_AGENT
from ..permit import Permit
from ..pool.connections import ConnectionShare
from ..pool.pool import Worker, lock
from ..pool.reserve import ALLOW, REJECT
from ..rejected import Rejected
from ..service import AgentClient, Service
from .admission import Admission

if TYPE_CHECKING:
    from ..wait.queues import Queues, Refuser


class WaitingClient(AgentClient, Protocol):
    """The part of `Client` that waiting calls need."""

    _queues: Queues

    def _ask(self, service: Service, pick: int, attempt: Attempt | None) -> Permit: ...
    def _warn_once(self, message: str, *args: object) -> None: ...


class Attempt(Admission):
    """An admission that is decided at once."""

    _counts_rejection = False

    def __init__(self, client: WaitingClient, service: Service, wait_us: int, *, is_queued: bool) -> None:
        super().__init__(client, service, service._decide)
        self.wait_us = wait_us
        self.refuser: Refuser = "other"
        self.delay = 0.0  # A drill's. The call spends it after it has left the queue.
        self._asker, self._target = client, service
        self._is_queued = is_queued
        self._would_reject = False

    def make(self) -> Permit:
        """Returns the permit, or raises `Rejected`."""
        permit = self.wait()
        if self._would_reject and permit._worker:
            with lock[0]:
                permit._worker.account.would_reject += 1
        return permit

    def _ask_breaker(self, is_counted: bool) -> Permit:
        return self._target._decide(is_counted, lambda: self._asker._ask(self._target, PICK_AGENT, self))

    def _take(self, worker: Worker, _wake: Callable[[], None], _may_wait: Callable[[], bool]) -> None:
        with lock[0]:
            if worker.is_taken:
                return
            mode, _ = self._accounts.limits(worker.account.path)
            until = worker.awaits_agent()
            is_job = self.wait_us > JOB_WAIT_US
            admission = until or (
                ALLOW if mode == OFF else worker.admit(is_attempt=True, is_queued=self._is_queued, is_job=is_job)
            )
            if admission == ALLOW or mode != ENFORCE:
                self._would_reject |= admission == REJECT
                worker.take()
                worker.account.pool.hand_over()
                return
            held = worker.account.pool.holding_requests
        raise self._refusal(f"{held} of {worker.account.pool.workers} workers", admission)

    def _connect(
        self, worker: Worker, share: ConnectionShare, _wake: Callable[[], None], _may_wait: Callable[[], bool]
    ) -> None:
        with lock[0]:
            mode, _ = self._accounts.limits(worker.account.path)
            admission = ALLOW if mode == OFF else worker._admit_to(share)
            if admission == ALLOW or mode != ENFORCE:
                self._would_reject = admission == REJECT
                worker._take_connection()
                return
        raise self._refusal(share.fullness(), admission)

    def _refusal(self, held: str, admission: int) -> Rejected:
        self.refuser = "reserve"
        rejected = self._pool_full(held)
        rejected._would_wait = admission != REJECT
        return rejected
