"""A retry predicate and a wait function for tenacity. They take its retry state, but this module does not import it."""

import math
import random
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from time import monotonic, monotonic_ns
from typing import Any, NamedTuple, Protocol

from .base.names import SERVICES_MAX
from .fallback import fallbacks_run
from .outcome.causes import attribute, rejection_in, wrapped
from .outcome.classifier import Classifier, Classify
from .outcome.marks import mark_of
from .outcome.outcomes import FAILURES, as_reported, is_unserved, of_answer, of_error
from .outcome.results import FAILURE, SUCCESS
from .outcome.retry_after import has_wait, seconds_of, wait_in_error, wait_in_headers


class RetrySource(Protocol):
    """The part of `Client` that retries need."""

    def _earn_retry(self, path: str) -> None: ...
    def _record_retry(self, path: str, has_succeeded: bool) -> None: ...
    def _is_quick(self, path: str, seconds: float) -> bool: ...


class _Ending(NamedTuple):
    """How an attempt has ended."""

    outcome: int
    asked_wait: float | None  # Its `Retry-After` or else zero. None if it must not be retried.


class _Retry(NamedTuple):
    """A retry in progress. It is kept on tenacity's state, which belongs to one request."""

    plugin: Retries
    follows_quick_failure: bool
    busy: float  # The seconds of the earlier attempts.
    fallbacks_run: int

    def score(self, ending: _Ending) -> None:
        """Records whether the retry has succeeded. A rejection or an ignored answer is not recorded."""
        has_succeeded = ending.outcome == SUCCESS and fallbacks_run.get() == self.fallbacks_run
        has_failed = ending.outcome in FAILURES and ending.asked_wait is not None
        if self.follows_quick_failure and (has_succeeded or has_failed):
            self.plugin._client._record_retry(self.plugin._path, has_succeeded)


@dataclass(frozen=True)
class Retries:
    """Decides the retries of one service's calls. Made by `Service.retries`."""

    _client: RetrySource
    _path: str
    _spend: Callable[[bool], bool]
    attempts: int
    backoff: float
    max_wait: float
    deadline: float
    classify: Classify | None = None

    def __post_init__(self) -> None:
        if not (self.attempts >= 1 and self.backoff >= 0 and 0 <= self.max_wait < math.inf and self.deadline >= 0):
            raise ValueError("attempts must be at least 1, no time negative, and max_wait finite")

    def retry(self, state: Any) -> bool:
        """Returns whether to make another attempt, and if so charges the retry budget. Pass this as tenacity's `retry`."""
        path, earned_at = last_earning.get()
        if state.attempt_number == 1 and not (path == self._path and earned_at >= getattr(state, "start_time", monotonic())):
            self._client._earn_retry(self._path)
        outcome, asked = ending = _ending(state.outcome, self.classify)
        retry: _Retry | None = vars(state).pop("_breakerd_retry", None)
        if retry:
            retry.score(ending)
        if asked is None or state.attempt_number >= self.attempts or asked > self._longest(state):
            return False
        busy = state.seconds_since_start - getattr(state, "idle_for", 0)
        is_quick = outcome == FAILURE and self._is_quick(state.outcome, busy - (retry.busy if retry else 0))
        if not self._spend(is_quick):
            return False
        state._breakerd_retry = _Retry(self, is_quick, busy, fallbacks_run.get())
        return True

    def wait(self, state: Any) -> float:
        """Returns the seconds until the next attempt. Pass this as tenacity's `wait`."""
        # Not the module's generator, which forked workers and seeded programs share.
        jitter = random.SystemRandom().uniform(0.5, 1)
        backoff: float = min(self.backoff * 2 ** min(state.attempt_number - 1, DOUBLINGS_MAX), self._longest(state)) * jitter
        return max(backoff, _ending(state.outcome, self.classify).asked_wait or 0.0)

    def _is_quick(self, attempt: Any, seconds: float) -> bool:
        """Returns whether a failed attempt of this duration shows no sign of an overload."""
        error = attempt.exception()
        if error is not None and (mark := next(filter(None, map(mark_of, wrapped(error))), None)):
            # The attempt may have done other work before its call.
            seconds = (monotonic_ns() - mark.began) / 1e9
        result = attempt.result() if error is None else error
        _, kind, _ = of_answer(result) if error is None else of_error(error)
        return kind not in UNAVAILABLE and not has_wait(result) and self._client._is_quick(self._path, seconds)

    def _longest(self, state: Any) -> float:
        return min(self.max_wait, self.deadline - float(state.seconds_since_start))


class Budgets:
    """The general retry budget of each service. It holds ten retries, and earns one for every ten calls.

    The caller must hold a lock.
    """

    def __init__(self) -> None:
        self._spent: dict[str, int] = {}  # In tenths of a retry. A full budget has no entry.

    def earn(self, path: str) -> None:
        """Credits one call."""
        if spent := self._spent.pop(path, 1) - 1:
            self._spent[path] = spent

    def refund(self, path: str) -> None:
        """Returns a retry that was not made."""
        if (spent := self._spent.pop(path, 0) - RETRY_COST) > 0:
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


def _ending(attempt: Any, classify: Classify | None) -> _Ending:
    error = attempt.exception()
    if error is None:
        answer = attempt.result()
        default = of_answer(answer)
        outcome, kind, _ = (classify and Classifier(classify).decide(answer, default)) or default
        asked = seconds_of(wait_in_headers(kind, attribute(answer, "headers"))) if outcome in FAILURES else None
    else:
        outcome, kind, _ = as_reported(error)
        asked = seconds_of(wait_in_error(kind, error)) if is_unserved(error) and not rejection_in(error) else None
    return _Ending(outcome, asked)


# The service and the start of the last repeatable call. It has earned its budget, so a retry loop around it must not.
last_earning = ContextVar("breakerd_last_earning", default=("", 0.0))

UNAVAILABLE = ("http_503", "grpc_14")
RETRY_COST, BUDGET = 10, 100
DOUBLINGS_MAX = 32  # Keeps the backoff within a float.
