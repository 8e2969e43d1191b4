"""Chooses which of several equivalent functions to call first.

Trying them in order of success probability divided by latency minimizes the expected time. Each probability is sampled
from the function's recent outcomes (Thompson sampling), so a function known to be worse is rarely called, and one with
few outcomes still gets tried. Older outcomes weigh less.
"""

import inspect
import random
from collections.abc import Callable
from threading import Lock
from time import monotonic
from typing import Any

from .base import forks
from .outcome.causes import is_control_flow, rejection_in


class BestOf:
    """Calls functions in turn until one succeeds, or raises the last one's exception. Thread-safe."""

    def __init__(self, *functions: Callable[..., Any], seed: int | None = None) -> None:
        """Takes equivalent functions with the same arguments. If they return awaitables, so does a call of this object."""
        if not functions:
            raise ValueError("at least one candidate is required")
        self._known = [_Known(function) for function in functions]
        self._chance = random.Random(seed)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Returns the first successful answer."""
        order = self._order()
        for place, known in enumerate(order):
            with _Watched(self, known, is_last=known is order[-1]) as watched:
                answer = known.function(*args, **kwargs)
                if inspect.isawaitable(answer):
                    return watched.go_on(self._awaited(answer, order[place:], args, kwargs))
                return answer
        raise AssertionError("the last one has answered or raised")

    async def _awaited(self, answer: Any, order: list[_Known], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        for known in order:
            with _Watched(self, known, is_last=known is order[-1]):
                answer = known.function(*args, **kwargs) if answer is None else answer
                answer, awaited = None, answer
                return await awaited if inspect.isawaitable(awaited) else awaited
        raise AssertionError("the last one has answered or raised")

    def _order(self) -> list[_Known]:
        forks.check()
        with _lock[0]:
            fastest = min((known.took for known in self._known if known.took), default=LEAST)
            now = monotonic()
            worth = [known.drawn(now, self._chance) / known.likely_to_take(now, fastest) for known in self._known]
            places = sorted(range(len(worth)), key=worth.__getitem__, reverse=True)
            return [self._known[place] for place in places]

    def _note(self, known: _Known, took: float, is_good: bool) -> None:
        forks.check()
        with _lock[0]:
            known.note(monotonic(), max(took, LEAST), is_good)


class _Known:
    """The recent outcomes and latency of one function."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self.function = function
        self.good = self.bad = self.took = self.at = 0.0

    def note(self, now: float, took: float, is_good: bool) -> None:
        kept = self._left(now) * KEPT
        self.good = self.good * kept + is_good
        self.bad = self.bad * kept + (not is_good)
        # A quick failure must not make the function look fast.
        if is_good or took >= max(self.took, LEAST_FAILED):
            # Cap the sample so that one hung call does not dominate.
            self.took = self.took * KEPT + min(took, self.took * 10) * (1 - KEPT) if self.took else took
        self.at = now

    def drawn(self, now: float, chance: random.Random) -> float:
        left = self._left(now)
        return chance.betavariate(self.good * left + 1, self.bad * left + 1)

    def likely_to_take(self, now: float, fastest: float) -> float:
        """Estimates the latency. With no samples, or as they age, the estimate tends to `fastest`."""
        return fastest + (self.took - fastest) * self._left(now) if self.took else fastest

    def _left(self, now: float) -> float:
        return float(0.5 ** ((now - self.at) / HALF_LIFE))


class _Watched:
    """Records an attempt's outcome, except rejections, and suppresses its exception unless it is the last attempt."""

    def __init__(self, best: BestOf, known: _Known, *, is_last: bool) -> None:
        self._best, self._known, self._is_last, self._began = best, known, is_last, monotonic()
        self._goes_on = False

    def __enter__(self) -> _Watched:
        return self

    def go_on(self, answer: Any) -> Any:
        """Leaves the recording of the outcome to the coroutine `answer`."""
        self._goes_on = True
        return answer

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: object) -> bool:
        if self._goes_on or (error is not None and is_control_flow(error)):
            return False
        if error is None or (isinstance(error, Exception) and rejection_in(error) is None):
            self._best._note(self._known, monotonic() - self._began, error is None)
        return isinstance(error, Exception) and not self._is_last


def _reset_in_child() -> None:
    _lock[0] = Lock()


_lock = [Lock()]
forks.in_child(_reset_in_child)

# The weight that earlier outcomes keep at each new one, so about the last twenty decide.
KEPT = 0.95
# Seconds after which an idle function's outcomes weigh half.
HALF_LIFE = 30.0
# The lower bound on latency, in seconds.
LEAST = 1e-4
# Failures count towards latency only if they take at least this many seconds.
LEAST_FAILED = 0.1
