"""Applies the application's `classify` function."""

from collections.abc import Callable
from typing import Any

from ..base import mistakes
from .outcomes import FAILURES, is_ignored_status, kind_of
from .results import ABANDONED, FAILURE, RESULTS, SERVICE, THROTTLED, Outcome

# Gets what a call has returned or raised. Returns a result, a result and a kind, or None for the default.
Classify = Callable[[Any], str | tuple[str, str | None] | None]


class Classifier:
    """The `classify` function of one call."""

    def __init__(self, classify: Classify) -> None:
        self._classify = classify
        self.outcome: Outcome | None = None  # Set if the function has decided.

    def decide(self, ending: object, default: Outcome) -> Outcome | None:
        """Returns the outcome for an answer or an exception, or None if the default applies."""
        verdict: object
        try:
            verdict = self._classify(ending)
        except Exception as error:
            verdict = error
        name, kind = verdict if isinstance(verdict, tuple) and len(verdict) == 2 else (verdict, None)
        if isinstance(name, str) and name in RESULTS[:ABANDONED] and isinstance(kind, str | None):
            result = RESULTS.index(name)
            if result in (FAILURE, THROTTLED):
                usual = None if is_ignored_status(*default[:2]) else default[1]
                kind = kind or usual or (kind_of(ending) if isinstance(ending, BaseException) else None)
            # With a kind, the policy's `exceptions` could count a call that the application has ignored.
            self.outcome = (result, kind, default[2]) if result in FAILURES else (result, None, SERVICE)
        elif verdict is not None:
            mistakes.warn("result of classify", verdict, "the call is classified by default")
        return self.outcome
