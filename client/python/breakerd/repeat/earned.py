"""Allows retries beyond the budget while they succeed. `tests/data/retry_vectors.json` checks the rule in every library."""

from dataclasses import dataclass

from ..base.names import SERVICES_MAX, prefixes
from ..outcome.outcomes import FAILURES
from ..outcome.results import SUCCESS

COST, BALANCE_MAX = 50, 500
SCORE_GAIN, SCORE_MAX = 4, 20
RUN_MAX = 10
QUICK_US, QUICK_FACTOR = 250_000, 3
LATENCY_WEIGHT = 1 / 8  # Of a new success in the usual latency.


@dataclass(slots=True)
class EarnedRetries:
    """What the calls to one name have earned."""

    balance: int = 3 * COST
    score: int = 0  # Positive while retries help.
    run: int = RUN_MAX  # Failures since the last success.
    usual_us: float = 0.0

    def record(self, outcome: int, took_us: int | None, calls: int) -> None:
        """Counts calls with the same outcome."""
        if outcome in FAILURES:
            self.run = min(self.run + calls, RUN_MAX)
        elif outcome == SUCCESS:
            self.run = 0
            self.balance = min(self.balance + calls * (COST if self.score else 1), BALANCE_MAX)
            if took_us is not None:
                self.usual_us += (took_us - self.usual_us) * (LATENCY_WEIGHT if self.usual_us else 1)

    def record_retry(self, has_succeeded: bool) -> None:
        """Scores the retry of a quick failure."""
        self.score = min(self.score + SCORE_GAIN, SCORE_MAX) if has_succeeded else max(self.score - 1, 0)

    def is_quick(self, seconds: float) -> bool:
        """Returns whether a failure of this duration is quick."""
        return seconds * 1e6 <= max(QUICK_US, QUICK_FACTOR * self.usual_us)

    def spend(self, may_retry: bool) -> bool:
        """Takes one retry, if it is earned. While the agent allows retries, those of the budget are the trials."""
        is_earned = self.balance >= COST and self.run < RUN_MAX and (self.score > 0 or not may_retry)
        if is_earned:
            self.balance -= COST
        return is_earned

    def refund(self) -> None:
        """Returns a retry that was not made."""
        self.balance = min(self.balance + COST, BALANCE_MAX)


class Earnings(dict[str, EarnedRetries]):
    """The names that have a retry plug-in or repeatable calls. The caller holds a lock."""

    def of(self, path: str) -> EarnedRetries:
        """Returns the state of a name, whose calls count from now on."""
        if path not in self:
            if len(self) >= SERVICES_MAX:
                del self[next(iter(self))]
            self[path] = EarnedRetries()
        return self[path]

    def record(self, path: str, outcome: int, took_us: int | None, calls: int) -> None:
        """Counts calls for their name and its parents."""
        for name in prefixes(path):
            if earned := self.get(name):
                earned.record(outcome, took_us, calls)
