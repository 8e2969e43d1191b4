"""The rules that pick an instance from a list. While all are healthy, they look at two entries at most."""

import itertools
import random
from collections.abc import Callable, Iterator, Sequence

from ..base import forks
from .instances import Instance, Instances
from .weights import HEALTHY, Standing, Weights

Filter = Callable[[Instance], bool]


class Picker:
    """Picks for one call, again if an instance rejects it."""

    weights: Weights
    tested: Instance | None = None  # The instance whose test the call has taken.
    was_rejected = False  # By an instance.

    def __init__(self, siblings: Instances, offered: Sequence[str], *, is_ordered: bool) -> None:
        self._siblings, self._offered, self._is_ordered = siblings, offered, is_ordered
        self._avoided = [] if is_ordered else siblings.take_avoided()

    def pick(self, is_eligible: Filter) -> Instance | None:
        """Returns an eligible instance whose weight is not zero, if there is one."""
        if self._is_ordered:
            return self._first(is_eligible)
        # Avoiding a failed instance would overload the healthy ones too.
        if _random.random() < self.weights.spread:
            return next((instance for instance, _ in self._shuffled(is_eligible)), None)
        for instance in self._avoided:
            is_eligible = self._avoiding(instance, is_eligible)
        return self._better_of_two(is_eligible)

    def pick_first(self, is_eligible: Filter) -> Instance | None:
        """Like `pick`, for a first attempt. That may test an instance that is out."""
        return (self._test(is_eligible) if self.weights.to_test else None) or self.pick(is_eligible)

    def is_trial(self, instance: Instance) -> bool:
        """Returns whether a call that has just begun tries a failing entry of an ordered list."""
        return self._is_ordered and self.standing(instance).is_failing

    def standing(self, instance: Instance) -> Standing:
        """Returns how this call treats an instance."""
        return standing_of(instance, self.weights, makes_tests=not self._is_ordered)

    def _test(self, is_eligible: Filter) -> Instance | None:
        # A retry has already lost one attempt.
        if self._is_ordered or self._avoided or self.was_rejected:
            return None
        due = {name for name in self.weights.to_test if self.weights.standings.get(name, HEALTHY).is_out}
        if due and not self.tested:
            offered = self._shuffled(lambda instance: instance.name in due and is_eligible(instance))
            self.tested = next((instance for instance, _ in offered if instance.take_test(is_out=True)), None)
        # The agent may have asked another process while the call waited for its permit.
        return self.tested if self.tested and self.tested.name in due and is_eligible(self.tested) else None

    def _first(self, is_eligible: Filter) -> Instance | None:
        first = None
        for index in itertools.count():
            try:
                instance = self._siblings.at(self._offered, index)
            except IndexError:
                # Another thread may change the list's length.
                break
            weight, is_failing, _, _ = self.standing(instance)
            if weight and is_eligible(instance):
                if not is_failing or (not instance.calls and _random.random() < weight):
                    return instance
                first = first or instance
        return first

    def _avoiding(self, failed: Instance, is_eligible: Filter) -> Filter:
        """Leaves out an instance, unless all others are far worse."""

        def is_other(instance: Instance) -> bool:
            return instance.name != failed.name and is_eligible(instance)

        least = self.standing(failed).weight * FAR_WORSE
        return is_other if any(weight >= least for _, weight in self._shuffled(is_other)) else is_eligible

    def _better_of_two(self, is_eligible: Filter) -> Instance | None:
        accepted: Instance | None = None
        drawn, total = None, 0.0  # A draw in proportion to the weights, in case none is accepted.
        for instance, weight in self._shuffled(is_eligible):
            if _random.random() >= weight:
                total += weight
                if _random.random() * total <= weight:
                    drawn = instance
            elif accepted:
                return instance if len(instance.calls) < len(accepted.calls) else accepted
            else:
                accepted = instance
        return accepted or drawn

    def _shuffled(self, is_eligible: Filter) -> Iterator[tuple[Instance, float]]:
        """Yields the usable instances with their weights, by a Fisher-Yates shuffle that stores only its swaps."""
        swaps: dict[int, int] = {}
        for last in range(len(self._offered) - 1, -1, -1):
            place = int(_random.random() * (last + 1))
            index, swaps[place] = swaps.get(place, place), swaps.get(last, last)
            try:
                instance = self._siblings.at(self._offered, index)
            except IndexError:
                # Another thread has shortened the list.
                continue
            if (weight := self.standing(instance).weight) and is_eligible(instance):
                yield instance, weight


def draws_spread(weights: Weights) -> bool:
    """Returns whether to forgo a second attempt, because the healthy instances are full."""
    return _random.random() < weights.spread


def standing_of(instance: Instance, weights: Weights, *, makes_tests: bool) -> Standing:
    """Returns the agent's judgement, or else that of the process. Without tests, only calls can show a repair."""
    standing = weights.standings.get(instance.name, HEALTHY)
    if (standing.is_out and makes_tests) or (weights.is_local and standing.weight and instance.is_failing()):
        return standing._replace(weight=min(standing.weight, LAST_RESORT), is_failing=True)
    return standing


# Not the module's generator, whose sequence the application may have seeded.
_random = random.Random()
forks.in_child(_random.seed)

FAR_WORSE = 1 / 4
LAST_RESORT = 1e-18  # A weight that wins only against its equals.
