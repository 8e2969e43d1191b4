"""Counts the connections of a service's own pool, and passes free ones to waiting calls.

Each call holds one, whichever request or pool of workers it belongs to. All methods need the lock of the pools.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable
from time import monotonic_ns
from typing import Protocol

from .reserve import ALLOW, REJECT, Reserve, Usage
from .service_pool import PooledName, ServicePool


class Claimant(Protocol):
    """The part of `Worker` that the queue needs."""

    def _admit_to(self, share: ConnectionShare) -> int: ...
    def _take_connection(self) -> None: ...


class Connections:
    """One client's use of that pool in this process."""

    def __init__(self, size: int) -> None:
        self.rule = ServicePool(size)
        self.held = 0
        self.waiting: dict[ConnectionShare, dict[Claimant, Callable[[], None]]] = {}  # With the functions that wake them.
        self._shares: weakref.WeakValueDictionary[str, ConnectionShare] = weakref.WeakValueDictionary()

    def share(self, path: str) -> ConnectionShare:
        """Returns the part of one name."""
        return self._shares.setdefault(path, ConnectionShare(self))

    def hand_over(self) -> None:
        """Admits the waiting calls that now have room. The first one to be rejected is woken, and its end wakes the next."""
        for share, calls in tuple(self.waiting.items()):
            admission = ALLOW
            while admission == ALLOW and (first := next(iter(calls.items()), None)):
                call, wake = first
                if (admission := call._admit_to(share)) == ALLOW:
                    call._take_connection()
                if admission in (ALLOW, REJECT):
                    wake()


class ConnectionShare:
    """One name's part of it."""

    def __init__(self, pool: Connections) -> None:
        self.pool = pool
        self.name = PooledName()
        self.held = 0

    def count(self, change: int) -> None:
        """Adds or removes a call in flight."""
        self.held += change
        self.pool.held += change

    def admit(self, call: Claimant, workers: Usage, reserve: Reserve) -> int:
        """Applies the rule."""
        pool = self.pool
        waiting = sum(map(len, tuple(pool.waiting.values()))) - (call in pool.waiting.get(self, ()))
        usage = Usage(workers.workers, workers.total - workers.own + pool.held, pool.held, self.held, waiting, waiting)
        return pool.rule.admit(self.name, monotonic_ns(), usage, reserve)

    def wait(self, call: Claimant, wake: Callable[[], None]) -> None:
        """Adds a call to the queue, or keeps its place."""
        self.pool.waiting.setdefault(self, {})[call] = wake

    def stop_waiting(self, call: Claimant) -> None:
        """Removes a call from the queue, if it is there."""
        calls = self.pool.waiting.get(self, {})
        if calls.pop(call, None) and not calls:
            self.pool.waiting.pop(self, None)

    def fullness(self) -> str:
        """Describes its use, for a rejection."""
        return f"{min(self.held, self.pool.rule.size)} of {self.pool.rule.size} connections"
