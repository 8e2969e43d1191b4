"""Decides when a repeatable call is late, and whether repeating such calls pays. All five libraries have the same rule."""

import math
from collections import deque

SAMPLES_MAX, UPDATE_EVERY = 100, 10
LATE_FACTOR, LATE_MIN = 1.5, 0.01  # Of the 90th percentile, and in seconds.
COST, WIN_GAIN, SUCCESS_GAIN, CREDIT_MAX = 50, 150, 1, 250


class Lateness:
    """The state of one name. The caller holds a lock."""

    def __init__(self) -> None:
        self.late_after = math.inf  # Seconds.
        self._durations: deque[float] = deque(maxlen=SAMPLES_MAX)
        self._successes = 0
        self._credit = CREDIT_MAX

    def record_success(self, seconds: float) -> None:
        """Learns from a successful attempt."""
        self._durations.append(seconds)
        self._successes += 1
        self.earn(SUCCESS_GAIN)
        if self._successes % UPDATE_EVERY == 0:
            p90 = sorted(self._durations)[(len(self._durations) - 1) * 9 // 10]
            self.late_after = max(LATE_FACTOR * p90, LATE_MIN)

    def spend(self) -> bool:
        """Takes one second attempt, if the credit covers it."""
        if self._credit < COST:
            return False
        self._credit -= COST
        return True

    def earn(self, credit: int) -> None:
        """Adds to the credit."""
        self._credit = min(self._credit + credit, CREDIT_MAX)
