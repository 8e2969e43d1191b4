"""Collects the news of a connection's tallies, at a cost that follows the calls and not the number of services.

A service is *active* while it has calls in flight or unreported ones, and only those are visited. Otherwise it is *quiet*,
until a call stirs it or it has been idle for long enough to leave the page.

Failures are reported at once, so they overtake the successes that other processes hold back. The interval between visits
therefore shrinks as calls become more frequent, and a process holds back only about `HELD_CALLS`.
"""

import itertools
import math
from collections import OrderedDict
from collections.abc import Iterable
from time import monotonic, monotonic_ns

from ..base.wire import UNDER_WAY_MAX
from ..call.page import Tally, holders, taken
from ..permit import Call
from .reporter import INTERVAL_MAX, INTERVAL_MIN


class News:
    """What visits have found. Each item begins with a service's path."""

    __slots__ = ("outcomes", "used", "waiting")

    def __init__(self) -> None:
        self.used: list[tuple[str, int, int, int]] = []  # The granted and rejected calls, and those in flight.
        self.outcomes: list[tuple[str, Call, int]] = []  # Each with its number of calls.
        self.waiting: list[tuple[str, int, int]] = []  # The calls that have waited for long, and their milliseconds.


class Tallies:
    """Those of one connection. All methods but `stir`, `hurry` and `all` need the connection's lock."""

    def __init__(self) -> None:
        self._by_path: dict[str, list[Tally]] = {}  # A replaced tally stays until its calls have ended.
        self._stirred: list[str] = []
        self._active: dict[str, None] = {}
        self._quiet: OrderedDict[str, Tally] = OrderedDict()  # With the newest tally, the longest quiet first.
        self._under_way: dict[str, int] = {}  # This and the next are as last reported.
        self._waiting: dict[str, int] = {}
        self._visited_at, self._interval = -math.inf, math.inf  # Of the visits to all active services.
        self._is_hurried = False
        self._calls, self._is_troubled = 0, False  # Since the last of those.

    def __bool__(self) -> bool:
        return bool(self._by_path)

    def add(self, tally: Tally) -> None:
        """Starts reporting for a tally."""
        self._by_path.setdefault(tally.path, []).append(tally)
        self.stir(tally.path)

    def stir(self, path: str) -> None:
        """Makes a service active."""
        self._stirred.append(path)

    def hurry(self) -> None:
        """Makes all active services due."""
        self._is_hurried = True

    def all(self) -> list[Tally]:
        """Returns every tally."""
        return [tally for tallies in tuple(self._by_path.values()) for tally in tallies]

    def active(self) -> list[str]:
        """Returns the paths of the active services."""
        for path in taken(self._stirred):
            if path in self._by_path:
                self._active[path] = None
                self._quiet.pop(path, None)
        return list(self._active)

    def due_at(self) -> float:
        """Returns when the next visits are due. After calls, more are expected, which then need not wake the thread."""
        has_calls = self._active or self._stirred
        return self._visited_at + (min(self._interval, INTERVAL_MAX) if has_calls else self._interval)

    def use_page(self) -> bool:
        """Returns whether the page may decide calls."""
        return bool(self._active) or any(not tally.has_left for tally in reversed(self._quiet.values()))

    def are_sole_holders(self, client_holders: int) -> bool:
        """Returns whether only their tallies hold the services, and only those hold the client."""
        return 0 < client_holders <= len(self._by_path) and all(
            holders(tallies[-1].service) <= len(tallies) for tallies in self._by_path.values()
        )

    def visit_due(self, *urgent: str) -> News:
        """Visits the active and the idle services, unless that has just been done, and then the urgent ones.

        In that order, a failure does not overtake the successes of its parent's other endpoints.
        """
        now = monotonic()
        if now - self._visited_at < INTERVAL_MIN and not self._is_hurried:
            return self.visit(urgent)
        self._is_hurried = False
        paths = self.active()
        paths += (tally.path for tally in itertools.takewhile(lambda tally: tally.has_rested(now), self._quiet.values()))
        news = self.visit([*(path for path in paths if path not in urgent), *urgent] if urgent else paths)
        self._interval = self._next_interval(min(now - self._visited_at, INTERVAL_MAX))
        self._visited_at, self._calls, self._is_troubled = now, 0, False
        return news

    def visit(self, paths: Iterable[str]) -> News:
        """Takes the news of these services. Some may have been dropped as idle."""
        news, now = News(), monotonic()
        for path in paths:
            if tallies := self._by_path.get(path):
                self._collect(path, tallies, news, now)
                self._file(path, tallies, now)
        return news

    def _next_interval(self, elapsed: float) -> float:
        if self._is_troubled:
            # A trip, its probes and its ramp depend on the latest calls.
            return INTERVAL_MIN
        if self._calls:
            return min(max(elapsed * HELD_CALLS / self._calls, INTERVAL_MIN), INTERVAL_MAX)
        return min(2 * self._interval, INTERVAL_MAX) if self._active else math.inf

    def _collect(self, path: str, tallies: list[Tally], news: News, now: float) -> None:
        granted = rejected = ended = under_way = 0
        for tally in tallies:
            went, refused, outcomes = tally.news(now)
            granted, rejected, under_way = granted + went, rejected + refused, under_way + tally.under_way()
            for call, repeat in outcomes:
                news.outcomes.append((path, call, repeat))
                ended += repeat
        if calls := max(granted + rejected, ended):
            self._calls += calls
            self._is_troubled |= tallies[-1].is_troubled()
        if under_way:
            under_way = min(under_way + sum(tally.queued_in_silence() for tally in tallies), UNDER_WAY_MAX)
        if granted or rejected or under_way != self._under_way.get(path, 0):
            self._under_way[path] = under_way
            news.used.append((path, granted, rejected, under_way))
        if under_way or self._waiting.get(path):
            self._collect_waiting(path, tallies, news)

    def _collect_waiting(self, path: str, tallies: list[Tally], news: News) -> None:
        now = monotonic_ns()
        waits = [tally.waiting(now - WAITING_MIN) for tally in tallies]
        calls = min(sum(calls for calls, _ in waits), UNDER_WAY_MAX)
        if calls != self._waiting.get(path, 0):
            self._waiting[path] = calls
            news.waiting.append((path, calls, (now - max(until for _, until in waits)) // 1_000_000 if calls else 0))

    def _file(self, path: str, tallies: list[Tally], now: float) -> None:
        """Keeps a visited service as active or quiet, or drops it."""
        self._quiet.pop(path, None)
        if self._under_way.get(path) or not all(tally.settle(now) for tally in tallies):
            self._active[path] = None
            return
        self._active.pop(path, None)
        if not all(tally.is_done() for tally in tallies):
            self._quiet[path] = tallies[-1]
            return
        for tally in tallies:
            tally.kept = None
        for of_paths in (self._by_path, self._under_way, self._waiting):
            of_paths.pop(path, None)


HELD_CALLS = 10  # As many as the failures in a row that trip a breaker by default.
WAITING_MIN = 1_000_000_000  # Nanoseconds. Older calls are reported as waiting, in case the process is killed.
