"""Counts the workers that calls hold in a pool, and passes free ones to waiting calls.

A lock would double the cost of a call. So while a pool is at most half full, a success leaves its `Worker` counted, on a stack
from which the service's next call pops it. Those idle workers are reclaimed before they could affect a decision.
"""

from __future__ import annotations

import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from time import monotonic_ns

from . import forks
from .reserve import ALLOW, FIRST_SAMPLES, SAMPLE_EVERY, Reserve, Usage
from .results import CANCELLED, IGNORED, SUCCESS
from .sizes import SERVER, Size


class Pool:
    """The workers of one size and source, for all clients of the process. Its methods need `lock`."""

    def __init__(self, size: Size) -> None:
        self.size = size
        # Only the agent applies the rule to a server's processes.
        self.workers = 0 if size.group and size.source == SERVER else size.workers
        self.half = self.workers // 2 if self.workers > 1 else sys.maxsize
        self.held = 0
        self.waiting: dict[Worker, Callable[[], None]] = {}  # In order, each with the function that wakes its caller.
        self.reusing: weakref.WeakSet[Account] = weakref.WeakSet()

    def reclaim(self) -> None:
        """Releases all idle workers."""
        with suppress(KeyError):
            while self.reusing:
                self.reusing.pop().reclaim()

    def hand_over(self, fan_out: Account | None) -> None:
        """Admits the waiting calls that now have room, and all of `fan_out`."""
        without_room = set()
        for worker in tuple(self.waiting):
            account = worker.account
            if account is not fan_out and (account in without_room or account.admit() != ALLOW):
                without_room.add(account)
            elif wake := self.waiting.get(worker):
                worker.take()
                wake()


class Account:
    """One client's calls to one service in one pool. Its methods need `lock`."""

    def __init__(self, path: str, size: Size, reserve: Reserve) -> None:
        self.path = path
        self.pool = _pools.setdefault(size, Pool(size))
        self.reserve = reserve
        self.held = 0  # This and the next count include idle workers.
        self.sent = 0  # The calls in flight that the breaker has allowed.
        self.idle: deque[Worker] = deque()
        self.reuse_until = 0  # Until then, a success only appends its worker to `idle`.
        self.rejected = self.would_reject = 0  # Since the last report.

    def usage(self) -> Usage:
        """Returns the input of the rule."""
        return Usage(self.pool.workers, self.pool.held, self.held)

    def admit(self) -> int:
        """Applies the rule to one more call."""
        if self.pool.held < self.pool.half:
            return ALLOW
        self.pool.reclaim()
        return self.reserve.admit(monotonic_ns(), self.usage())

    def reclaim(self) -> None:
        """Releases the idle workers, so that the next call takes the slow path."""
        self.reuse_until = 0
        while worker := self.pop_idle():
            worker.release()

    def pop_idle(self) -> Worker | None:
        """Takes an idle worker. This needs no lock."""
        try:
            return self.idle.pop() if self.idle else None
        except IndexError:
            return None

    def record_end(self, now: int, outcome: int, took_us: int) -> bool:
        """Learns from a call. Returns whether the waiting calls are a fan-out that may go."""
        pool = self.pool
        self.reclaim()
        if not self.reserve.record_end(now, self.usage(), took_us * 1000, is_answer=outcome in (SUCCESS, IGNORED)):
            return False
        if pool.held < pool.half and self.reserve.samples >= FIRST_SAMPLES and not pool.waiting:
            self.reuse_until = now + SAMPLE_EVERY
            pool.reusing.add(self)
        return pool.held + len(pool.waiting) >= pool.workers


class Worker:
    """A call's place in a pool. It counts while the call is in flight, unless an inner call stands for it."""

    __slots__ = ("_counted", "_inner_calls", "_outer", "account", "is_active", "is_sent", "is_taken")

    def __init__(self, account: Account) -> None:
        self.account = account
        self.is_active = True  # False while the call rests, and after its end.
        self.is_taken = self.is_sent = False
        self._outer: Worker | None = None
        self._inner_calls = 0
        self._counted = (False, False)  # What it adds to `held` and `sent`.

    def stand_for(self, outer: Worker) -> None:
        """Counts instead of an enclosing call while this one is active. This needs `lock`."""
        self._outer = outer
        outer._lend(1)

    def take(self, *, is_sent: bool = False) -> None:
        """Begins to count. This needs `lock`."""
        self.account.pool.waiting.pop(self, None)
        self.is_taken, self.is_sent = True, is_sent
        self._recount()

    def send(self) -> None:
        """Begins to count for `max_concurrent` too."""
        if not self.is_sent:
            with lock[0]:
                self.is_sent = True
                self._recount()

    def set_resting(self, is_resting: bool) -> None:
        """Stops or resumes counting. It wakes no call, because this one may resume at once."""
        forks.check()
        with lock[0]:
            self._set_active(self.is_taken and not is_resting)

    def end(self, outcome: int = CANCELLED, took_us: int | None = None) -> None:
        """Ends the call. Its owner must not use the worker afterwards."""
        account, now = self.account, monotonic_ns()
        is_reusable = outcome == SUCCESS and not self._inner_calls
        if is_reusable and now < account.reuse_until and (self._outer or not self.is_active):
            self._renew()
        if is_reusable and now < account.reuse_until and self.is_active and not self._outer:
            account.idle.append(self)
        # At exit, a stopped thread may hold the lock.
        elif not sys.is_finalizing():
            forks.check()
            with lock[0]:
                outer, self._outer = self._outer if self.is_active else None, None
                self.release()
                is_fan_out = outcome != CANCELLED and took_us is not None and account.record_end(now, outcome, took_us)
                if outer is not None:
                    outer._lend(-1)
                if account.pool.waiting:
                    account.pool.hand_over(account if is_fan_out else None)

    def release(self) -> None:
        """Stops counting for good. This needs `lock`."""
        self.account.pool.waiting.pop(self, None)
        self.is_taken = False
        self._set_active(False)

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if self.is_active and not is_finalizing():
            self.end()

    def _renew(self) -> None:
        """Makes it count for itself alone, which may end the reuse."""
        if not sys.is_finalizing():
            with lock[0]:
                outer, self._outer = self._outer, None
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
        is_held, is_sent = self.is_active and self.is_taken and not self._inner_calls, self.is_active and self.is_sent
        (was_held, was_sent), self._counted = self._counted, (is_held, is_sent)
        account.sent += is_sent - was_sent
        account.held += is_held - was_held
        pool.held += is_held - was_held
        if is_held and pool.held > pool.half:
            pool.reclaim()


def _reset_in_child() -> None:
    """The calls around the fork belong to the parent."""
    lock[0] = threading.RLock()
    for pool in tuple(_pools.values()):
        pool.waiting = {}
    _pools.clear()


# Reentrant, because a dropped permit's finalizer can run while it is held. For the same reason shared permits use it too:
# two locks could be taken in either order.
lock = [threading.RLock()]
_pools: weakref.WeakValueDictionary[Size, Pool] = weakref.WeakValueDictionary()
forks.in_child(_reset_in_child)
