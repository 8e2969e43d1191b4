"""Counts the workers of a shared pool that calls without a permit hold, which the agent cannot see."""

import math
import weakref
from collections import Counter
from time import monotonic, monotonic_ns

from .origins import Request
from .pool import Account, Worker


class LocalCalls:
    """Those of one client. Its methods need the lock of the pools."""

    def __init__(self) -> None:
        self.held: Counter[Account] = Counter()  # At the last count.
        self._workers: weakref.WeakSet[Worker] = weakref.WeakSet()
        self._due_at = 0.0

    def allow(self, account: Account, request: Request | None) -> bool:
        """Returns whether a new call may go without a permit."""
        pool = account.pool
        if monotonic_ns() >= account.local_until:
            return False
        if pool.held >= pool.half:
            pool.reclaim()
        return pool.held - (request is not None and pool in request.counts) < pool.half

    def add(self, worker: Worker) -> None:
        """Notes that it has."""
        worker.is_local = True
        self._workers.add(worker)

    def due_at(self) -> float:
        """Returns when the calls of the last count must be counted again. This needs no lock."""
        return self._due_at if self.held else math.inf

    def recount(self, *, is_urgent: bool) -> set[Account]:
        """Returns the accounts whose counts have changed. A request counts once, and not if it also has a permit."""
        if not (self._workers or self.held) or (monotonic() < self._due_at and not is_urgent):
            return set()
        self._due_at = monotonic() + COUNT_INTERVAL
        idle = {worker for account in {worker.account for worker in self._workers} for worker in tuple(account.idle)}
        workers = [worker for worker in self._workers if worker.is_taken and worker not in idle]
        calls = Counter(worker.request for worker in workers)
        by_request = {
            worker.number: worker.account
            for worker in workers
            if worker.is_held and (worker.request is None or len(worker.request.calls) == calls[worker.request])
        }
        before, self.held = self.held, Counter(by_request.values())
        return {account for account, _ in before.items() ^ self.held.items()}


COUNT_INTERVAL = 0.1  # Seconds.
