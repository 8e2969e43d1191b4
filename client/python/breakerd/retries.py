"""A predicate and a wait for a retry library. They take tenacity's state, but do not import it."""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .causes import attribute, rejection_in
from .classifier import Classifier, Classify
from .names import SERVICES_MAX
from .outcomes import FAILURES, as_reported, is_unserved, of_answer
from .retry_after import seconds_of, wait_in_error, wait_in_headers


@dataclass(frozen=True)
class Retries:
    """Decides the retries of one service's calls. Made by `Service.retries`."""

    _earn: Callable[[], None]
    _spend: Callable[[], bool]
    attempts: int
    backoff: float
    max_wait: float
    deadline: float
    classify: Classify | None = None

    def __post_init__(self) -> None:
        if not (self.attempts >= 1 and self.backoff >= 0 and 0 <= self.max_wait < math.inf and self.deadline >= 0):
            raise ValueError("attempts must be at least 1, no time negative, and max_wait finite")

    def retry(self, state: Any) -> bool:
        """Returns whether to make another attempt, and takes it from the budget. Pass this as tenacity's `retry`."""
        if state.attempt_number == 1:
            self._earn()
        asked = _asked_wait(state.outcome, self.classify)
        return asked is not None and state.attempt_number < self.attempts and asked <= self._longest(state) and self._spend()

    def wait(self, state: Any) -> float:
        """Returns the seconds until the next attempt. Pass this as tenacity's `wait`."""
        # Not the module's generator, which forked workers and seeded programs share.
        jitter = random.SystemRandom().uniform(0.5, 1)
        backoff: float = min(self.backoff * 2 ** min(state.attempt_number - 1, DOUBLINGS_MAX), self._longest(state)) * jitter
        return max(backoff, _asked_wait(state.outcome, self.classify) or 0.0)

    def _longest(self, state: Any) -> float:
        return min(self.max_wait, self.deadline - float(state.seconds_since_start))


class Budgets:
    """For each service, ten retries and a tenth of its calls. The caller holds a lock."""

    def __init__(self) -> None:
        self._spent: dict[str, int] = {}  # In tenths of a retry. A full budget has no entry.

    def earn(self, path: str) -> None:
        """Credits one call."""
        if spent := self._spent.pop(path, 1) - 1:
            self._spent[path] = spent

    def spend(self, path: str) -> bool:
        """Takes one retry, if the budget covers it."""
        spent = self._spent.get(path, 0) + RETRY_COST
        if spent > BUDGET:
            return False
        self._spent[path] = spent
        if len(self._spent) > SERVICES_MAX:
            del self._spent[next(iter(self._spent))]
        return True


def _asked_wait(attempt: Any, classify: Classify | None) -> float | None:
    """Returns the `Retry-After` of a failed attempt or else zero, and None for any other attempt."""
    error = attempt.exception()
    if error is None:
        answer = attempt.result()
        default = of_answer(answer)
        outcome, kind, _ = (classify and Classifier(classify).decide(answer, default)) or default
        return seconds_of(wait_in_headers(kind, attribute(answer, "headers"))) if outcome in FAILURES else None
    if not is_unserved(error) or rejection_in(error):
        return None
    return seconds_of(wait_in_error(as_reported(error)[1], error))


RETRY_COST, BUDGET = 10, 100
DOUBLINGS_MAX = 32  # Keeps the backoff within a float.
