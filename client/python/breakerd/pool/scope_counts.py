"""Turns a pool's counts of calls into counts of requests. `client/src/reserve/scopes.rs` is the reference.

Everything here needs the lock of the pools.
"""

from .origins import numbers

SCOPE_BIT = 1 << 62


class Level:
    """The use of a whole pool, or of its part for one service or one name."""

    def __init__(self) -> None:
        self.held = 0  # The calls in flight and the idle workers. A request that the server announces counts once.
        self.parallel = 0  # Those calls beyond one for each scope.
        self.scoped = 0  # The scopes with a call in flight. Only a service counts them.
        self.waiting_requests = 0  # The scopes whose calls all wait, and the waiting calls without a scope.
        self.waiting_scopes = 0

    @property
    def holding_requests(self) -> int:
        """The requests that hold a worker."""
        return self.held - self.parallel


Place = tuple[Level, Level, Level]  # A call's pool, service and name.


class ScopeCounts:
    """The calls of one request scope. Those that outlast the scope stay here until they end."""

    __slots__ = ("in_flight", "number", "waiting")

    def __init__(self) -> None:
        self.number = next(numbers) | SCOPE_BIT  # For the agent.
        self.in_flight: dict[Level, int] = {}
        self.waiting: dict[Level, int] = {}

    def waits_at(self, level: Level) -> bool:
        """Returns whether it has calls there, and they all wait."""
        return level in self.waiting and level not in self.in_flight

    def count(self, place: Place, change: int) -> None:
        """Adds or removes one call in flight."""
        pool, service, name = place
        calls = self.in_flight
        if self.waiting or calls.get(pool, 0) != (change < 0):
            self._count_among_others(place, change)
            return
        # Most calls are the only one of their request.
        service.scoped += change
        if change > 0:
            calls[pool] = calls[service] = calls[name] = 1
        else:
            del calls[pool], calls[service], calls[name]

    def count_waiting(self, place: Place, change: int) -> None:
        """Adds or removes one call that waits for a worker or a connection."""
        for level in place:
            if _count_call(self.waiting, level, change) and level not in self.in_flight:
                level.waiting_requests += change
                level.waiting_scopes += change

    def _count_among_others(self, place: Place, change: int) -> None:
        for level in place:
            if not _count_call(self.in_flight, level, change):
                level.parallel += change
                continue
            if level is place[1]:
                level.scoped += change
            if level in self.waiting:
                level.waiting_requests -= change
                level.waiting_scopes -= change


def _count_call(calls: dict[Level, int], level: Level, change: int) -> bool:
    """Counts a call. Returns whether it is the only one there."""
    before = calls.pop(level, 0)
    if after := before + change:
        calls[level] = after
    return not (before and after)
