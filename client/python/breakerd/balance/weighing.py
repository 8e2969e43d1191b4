"""Applies the weights of a service's instances to the addresses of a host name."""

from __future__ import annotations

import random
from collections.abc import Collection, Sequence

from ..choose.instances import InstanceCall
from ..choose.picker import FAR_WORSE, Picker
from ..client import Client


class Weighing:
    """The present weights of several addresses."""

    def __init__(self, client: Client, path: str, addresses: Sequence[str]) -> None:
        self._addresses, self._siblings = addresses, client._instances_of(path)
        self._weights, self._subscription = client._weights(path, len(addresses))

    def pick(self, eligible: Collection[str]) -> str:
        """Returns one of these addresses, even if all are forced open."""
        instance = self._picker(is_ordered=False).pick(lambda instance: instance.given in eligible)
        return instance.given if instance else random.SystemRandom().choice(tuple(eligible))

    def pick_further(self, used: Collection[str | None]) -> str | None:
        """Returns an address for a further connection, without those that it would soon leave."""
        standing = self._picker(is_ordered=True).standing
        unused = (each for each in self._addresses if each not in used and not standing(self._siblings.get(each)).is_failing)
        eligible = {each for each in unused if self.outlier_weight(each) is None}
        instance = self._picker(is_ordered=False).pick(lambda instance: instance.given in eligible)
        return instance.given if instance else None

    def alternatives(self, tried: Collection[str]) -> set[str]:
        """Returns the addresses that a second attempt may use."""
        picker = self._picker(is_ordered=True)
        if picker.draws_spread():
            return set()
        standings = {each: picker.standing(self._siblings.get(each)) for each in self._addresses if each not in tried}
        return {address for address, standing in standings.items() if standing.weight and not standing.is_failing}

    def to_test(self) -> list[str]:
        """Returns the addresses for which the agent asks for a test."""
        names = self._weights.to_test
        return [each for each in self._addresses if self._siblings.get(each).name in names] if names else []

    def begin(self, address: str) -> InstanceCall:
        """Starts a call to an address."""
        return InstanceCall(self._siblings, self._siblings.get(address), self._subscription)

    def outlier_weight(self, address: str) -> float | None:
        """Returns the address's weight, if calls should leave it for another."""
        instance = self._siblings.get(address)
        if not instance.failures and instance.name not in self._weights.standings:
            return None
        # An ordered picker leaves the latest failure for the next choice to avoid.
        standing = self._picker(is_ordered=True).standing
        weight = standing(instance).weight
        if weight >= FAR_WORSE or (weight and self._weights.spread):
            return None
        best = max(standing(self._siblings.get(other)).weight for other in self._addresses)
        return weight if weight < best * FAR_WORSE else None

    def _picker(self, *, is_ordered: bool) -> Picker:
        picker = Picker(self._siblings, self._addresses, is_ordered=is_ordered)
        picker.weights = self._weights
        return picker
