"""Counts the connections of a service's own pool, and passes free ones to waiting calls.

Each call holds one, whichever request or pool of workers it belongs to. All methods need the lock of the pools.
"""

import weakref
from collections.abc import Callable, Iterable
from time import monotonic_ns
from typing import Any, Protocol

from .reserve import ALLOW, REJECT, Reserve, Usage
from .service_pool import PooledName, ServicePool


class Claimant(Protocol):
    """The part of `Worker` that the queue needs."""

    def rest_of_request(self, calls: Iterable[Any]) -> Iterable[Claimant]: ...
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
            while (first := next(iter(calls), None)) and share.offer(first):
                # A request that has got a connection does not wait behind others.
                for call in first.rest_of_request(calls):
                    if not share.offer(call):
                        break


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

    def admit(self, workers: Usage, reserve: Reserve) -> int:
        """Applies the rule."""
        return self.pool.rule.admit(self.name, monotonic_ns(), (self.pool.held, self.held), workers, reserve)

    def offer(self, call: Claimant) -> bool:
        """Decides a waiting call, and wakes it unless it must wait on. Returns whether it has got a connection."""
        wake = self.pool.waiting.get(self, {}).get(call)
        if wake is None:
            return False
        if (admission := call._admit_to(self)) == ALLOW:
            call._take_connection()
        if admission in (ALLOW, REJECT):
            wake()
        return admission == ALLOW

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
