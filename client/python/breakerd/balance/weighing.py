"""Applies the weights of a service's instances to the addresses of a host name."""

import random
from collections.abc import Callable, Collection, Sequence

from ..choose.instances import InstanceCall
from ..choose.picker import FAR_WORSE, Picker, draws_spread, standing_of
from ..choose.weights import Standing
from ..client import Client


class Weighing:
    """The present weights of several addresses."""

    def __init__(self, client: Client, path: str, addresses: Sequence[str]) -> None:
        self._client, self._path = client, path
        self._addresses, self._siblings = addresses, client._instances_of(path)
        self._weights, self._subscription = client._weights(path, len(addresses))

    def pick(self, eligible: Collection[str]) -> str:
        """Returns one of these addresses, even if all are forced open."""
        instance = self._picker().pick(lambda instance: instance.given in eligible)
        return instance.given if instance else random.SystemRandom().choice(tuple(eligible))

    def pick_further(self, used: Collection[str | None]) -> str | None:
        """Returns an address for a further connection, without those that it would soon leave."""
        unused = (each for each in self._addresses if each not in used and not self._standing(each).is_failing)
        eligible = {each for each in unused if self.outlier_weight(each) is None}
        instance = self._picker().pick(lambda instance: instance.given in eligible)
        return instance.given if instance else None

    def alternatives(self, tried: Collection[str]) -> set[str]:
        """Returns the addresses that a second attempt may use."""
        if draws_spread(self._weights):
            return set()
        standings = {each: self._standing(each) for each in self._addresses if each not in tried}
        return {address for address, standing in standings.items() if standing.weight and not standing.is_failing}

    def take_test(self, has_room: Callable[[], bool], *, includes_suspects: bool) -> str | None:
        """Begins a test that the agent asks for, and returns its address. A suspect is an address that is not out."""
        for address in self._addresses if self._weights.to_test else ():
            instance, is_out = self._siblings.get(address), self._standing(address).is_out
            is_asked = instance.name in self._weights.to_test and (is_out or includes_suspects)
            if is_asked and instance.take_test(is_out=is_out, has_room=has_room):
                self._client._report_test(self._path, instance.name)
                return address
        return None

    def begin(self, address: str) -> InstanceCall:
        """Starts a call to an address."""
        return InstanceCall(self._siblings, self._siblings.get(address), self._subscription)

    def outlier_weight(self, address: str) -> float | None:
        """Returns the address's weight, if calls should leave it for another."""
        instance = self._siblings.get(address)
        if not instance.failures and instance.name not in self._weights.standings:
            return None
        weight = self._standing(address).weight
        if weight >= FAR_WORSE or (weight and self._weights.spread):
            return None
        best = max(self._standing(other).weight for other in self._addresses)
        return weight if weight < best * FAR_WORSE else None

    def _standing(self, address: str) -> Standing:
        return standing_of(self._siblings.get(address), self._weights, makes_tests=True)

    def _picker(self) -> Picker:
        picker = Picker(self._siblings, self._addresses, is_ordered=False)
        picker.weights = self._weights
        return picker
