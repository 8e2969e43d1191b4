"""Keeps the outcomes of unguarded calls until the agent answers.

Equal outcomes are merged, so memory does not grow with the call rate. Outcomes expire after five to ten seconds, because
an older failure would have left the default window, and must not open a service that has recovered.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Iterator
from time import monotonic

from .outcomes import ABANDONED, CANCELLED, IGNORED, SUCCESS
from .permit import Call


class Backlog:
    """Outcomes that wait for the agent. It is true while it holds any."""

    def __init__(self, count: Callable[..., None]) -> None:
        self._count = count
        # Reentrant, because a finalizer may end a call while it is held.
        self._lock = threading.RLock()
        self._periods: list[tuple[float, Counter[tuple[str, Call]]]] = []

    def __bool__(self) -> bool:
        return bool(self._periods)

    def add(self, path: str, call: Call) -> None:
        """Keeps an outcome, or counts it as lost if there is no room."""
        outcome, took_us, kind, origin, classes = call
        if outcome in (IGNORED, CANCELLED):
            return
        # Only an abandoned call is judged by its duration. Rounding it lets more of them merge.
        key = (path, (outcome, round(took_us, -4) if took_us and outcome == ABANDONED else None, kind, origin, classes))
        with self._lock:
            now = self._expire()
            if not self._periods or now - self._periods[-1][0] >= PERIOD:
                self._periods.append((now, Counter()))
            calls = self._periods[-1][1]
            if key in calls or len(calls) < ENTRIES_MAX:
                calls[key] += 1
            else:
                self._count(reports_lost=1)

    def take(self) -> list[tuple[str, Call, int]]:
        """Removes and returns the outcomes with their counts.

        Their order is lost, so they are dealt out in rounds. Otherwise scattered failures would look consecutive.
        """
        with self._lock:
            self._expire()
            periods, self._periods = self._periods, []
        services: dict[str, Counter[Call]] = {}
        for _, calls in periods:
            for (path, call), count in calls.items():
                services.setdefault(path, Counter())[call] += count
        return [(path, call, count) for path, calls in services.items() for call, count in _interleaved(calls)]

    def _expire(self) -> float:
        now = monotonic()
        while self._periods and now - self._periods[0][0] >= 2 * PERIOD:
            self._count(reports_lost=self._periods.pop(0)[1].total())
        return now


def _interleaved(calls: Counter[Call]) -> Iterator[tuple[Call, int]]:
    successes = sum(count for call, count in calls.items() if call[0] == SUCCESS)
    rounds = max(min(successes, calls.total() - successes, ROUNDS_MAX), 1)
    for index in range(rounds):
        # Successes sort first.
        for call, count in sorted(calls.items(), key=lambda each: each[0][0]):
            part = count * (index + 1) // rounds - count * index // rounds
            yield from ((call, min(part - done, REPEAT_MAX)) for done in range(0, part, REPEAT_MAX))


PERIOD = 5.0  # Seconds: as long as the longest pause between attempts to connect.
ENTRIES_MAX = 1_024  # Distinct outcomes of a period.
ROUNDS_MAX = 2_000
REPEAT_MAX = 256  # A full batch of these stays within the 16,384 failures that the agent accepts in one message.
