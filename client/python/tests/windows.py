"""The library's windows of real time, which a busy machine can overrun between any two steps of a test.

Tests widen them all, and narrow only the one that is their subject, to a length that waiting can only exceed.
"""

import pkgutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager

HOUR = 3_600  # Seconds. No test lasts that long.
PATIENCE = 60.0  # Seconds. It only limits how long a test takes to fail.

WIDE = {
    "breakerd.balance.balancing": {"AGE_MIN": HOUR, "AGE_MAX": HOUR},
    "breakerd.call.habits": {"PROMPT_WAIT": HOUR},
    "breakerd.call.page": {"BEAT_MAX": HOUR, "IDLE_MAX": HOUR},
    "breakerd.call.reading": {"STALL_MIN_US": HOUR * 10**6},
    "breakerd.call.streams": {"ESTABLISHED_AFTER": HOUR, "PROMPT_US": HOUR * 10**6},
    "breakerd.choose.instances": {"OUT_TEST_INTERVAL": HOUR, "TEST_INTERVAL": HOUR, "TRIAL_INTERVAL": HOUR},
    "breakerd.client": {"PATIENCE": PATIENCE},
    "breakerd.http.idleness": {"IDLE": HOUR},
    "breakerd.http.stream_body": {"EARLY": HOUR, "SILENCE_MAX": HOUR},
    "breakerd.link.backlog": {"PERIOD": HOUR},
    "breakerd.link.lag": {"DELAY_MIN": HOUR},
    "breakerd.link.session": {"BEAT_MAX": HOUR, "FAREWELL": PATIENCE, "PATIENCE": PATIENCE},
    "breakerd.repeat.earned": {"QUICK_US": HOUR * 10**6},
    "breakerd.service": {"REASON_LASTS_NS": HOUR * 10**9},
}

# The first line of a program that a test starts, after any monkey patching.
WIDEN = "from tests.windows import PATIENCE, widen; widen()\n"


def widen() -> None:
    """Widens the windows for the rest of this process."""
    for module, values in WIDE.items():
        vars(pkgutil.resolve_name(module)).update(values)


@contextmanager
def impatient() -> Iterator[None]:
    """Has clients give a silent agent up soon. Use it only while the agent is suspended."""
    # Programs that only widen the windows need not load it.
    from unittest import mock

    with (
        mock.patch("breakerd.call.page.BEAT_MAX", 0.1),
        mock.patch("breakerd.client.PATIENCE", 0.1),
        mock.patch.multiple("breakerd.link.session", BEAT_MAX=0.1, PATIENCE=0.1),
    ):
        yield


class HeldTimer:
    """Stands in for one of the library's timers. Its delay ends only when the test says so."""

    def __init__(self) -> None:
        self._waiting: list[Callable[[], None]] = []

    def schedule(self, function: Callable[[], None]) -> None:
        self._waiting.append(function)

    def expire(self) -> None:
        """Runs everything that was scheduled so far."""
        due, self._waiting = self._waiting, []
        for function in due:
            function()
