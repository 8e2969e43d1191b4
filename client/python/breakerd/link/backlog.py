"""Keeps the outcomes of unguarded calls until the agent answers.

Equal outcomes are merged, so memory does not grow with the call rate. Outcomes expire after five to ten seconds, because
an older failure would have left the default window, and must not open a service that has recovered. For the same
reason, a success discards the failures before it.
"""

import threading
from collections import Counter
from collections.abc import Callable
from time import monotonic

from ..outcome.results import ABANDONED, CANCELLED, IGNORED, POOL_TIMEOUT, SUCCESS
from ..permit import Call


class Backlog:
    """Outcomes that wait for the agent. It is true while it holds any."""

    def __init__(self, count: Callable[..., None]) -> None:
        self._count = count
        # Reentrant, because a finalizer may end a call while it is held.
        self._lock = threading.RLock()
        self._entries = 0  # In the last period.
        self._periods: list[tuple[float, dict[str, Counter[Call]]]] = []

    def __bool__(self) -> bool:
        return bool(self._periods)

    def add(self, path: str, call: Call) -> None:
        """Keeps an outcome, or counts it as lost if there is no room."""
        outcome, took_us, kind, origin, classes = call
        if outcome in (IGNORED, CANCELLED):
            return
        # Only these are judged by their duration. Rounding it lets more of them merge.
        is_timed = outcome == ABANDONED or kind == POOL_TIMEOUT
        call = (outcome, round(took_us, -4) if took_us and is_timed else None, kind, origin, classes)
        with self._lock:
            now = self._expire()
            if not self._periods or now - self._periods[-1][0] >= PERIOD:
                self._periods.append((now, {}))
                self._entries = 0
            if outcome == SUCCESS:
                self._discard_failures(path)
            services = self._periods[-1][1]
            if call in services.get(path, ()):
                services[path][call] += 1
            elif self._entries < ENTRIES_MAX:
                services.setdefault(path, Counter())[call] = 1
                self._entries += 1
            else:
                self._count(reports_lost=1)

    def take(self) -> list[tuple[str, Call, int]]:
        """Removes and returns the outcomes with their counts. A service's successes precede its failures."""
        with self._lock:
            self._expire()
            periods, self._periods = self._periods, []
        return [
            (path, call, min(count - done, REPEAT_MAX))
            for _, services in periods
            for path, calls in services.items()
            for call, count in calls.items()
            for done in range(0, count, REPEAT_MAX)
        ]

    def _discard_failures(self, path: str) -> None:
        for _, services in self._periods:
            for call in tuple(services.get(path, ())):
                if call[0] != SUCCESS:
                    self._count(reports_lost=services[path].pop(call, 0))
                    self._entries -= services is self._periods[-1][1]

    def _expire(self) -> float:
        now = monotonic()
        while self._periods and now - self._periods[0][0] >= 2 * PERIOD:
            self._count(reports_lost=sum(calls.total() for calls in self._periods.pop(0)[1].values()))
        return now


PERIOD = 5.0  # Seconds: as long as the longest pause between attempts to connect.
ENTRIES_MAX = 1_024  # Distinct outcomes of a period.
REPEAT_MAX = 256  # A full batch of these stays within the 16,384 failures that the agent accepts in one message.
