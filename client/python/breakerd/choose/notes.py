"""The lookups and tests of a process, which the agent hears of beside the calls."""

from collections.abc import Sequence
from time import monotonic

from ..base.names import instance_name
from ..base.wire import ADDRESSES_PER_LOOKUP, LOOKUP, TESTING, pack


class Notes:
    """Those of one connection. Adding one needs no lock."""

    def __init__(self) -> None:
        self.unsent: list[list[bytes]] = []  # The frames of each note, which must stay together.
        self._answers: dict[tuple[str, str], tuple[int, float]] = {}  # The hash and time of a name's latest reported answer.

    def add_test(self, path: str, instance: str) -> None:
        """Queues the beginning of a test."""
        if len(self.unsent) < UNSENT_MAX:
            self.unsent.append([TESTING + pack("tt", path, instance)])

    def add_lookup(self, path: str, name: str, addresses: Sequence[str]) -> bool:
        """Returns whether the answer is queued. An unchanged one is left out for some seconds, whatever its order."""
        digest, now = hash(frozenset(addresses)), monotonic()
        known = self._answers.get((path, name))
        if (known and known[0] == digest and now - known[1] < REPEATED_AFTER) or len(self.unsent) >= UNSENT_MAX:
            return False
        if len(self._answers) >= NAMES_MAX:
            self._answers.clear()
        self._answers[path, name] = (digest, now)
        packed, frames = [pack("t", instance_name(address)) for address in addresses], []
        for at in range(0, len(packed), ADDRESSES_PER_LOOKUP):
            part = packed[at : at + ADDRESSES_PER_LOOKUP]
            frames.append(LOOKUP + pack("ttnn", path, name, at > 0, len(part)) + b"".join(part))
        self.unsent.append(frames)
        return True


REPEATED_AFTER = 5.0  # Seconds.
UNSENT_MAX, NAMES_MAX = 256, 4_096
