"""Compares the three modes of one client. Each ratio is taken within a round, because a machine's speed drifts."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median

from clients import Client
from stack import Caller, InvalidRun, Stack

MODES = ("plain", "guarded", "balance")
BUSY_ROUNDS = 12  # Each mode is first equally often.
PACE = 10  # Requests a second.
PACED_ROUNDS, PACED_REQUESTS = 3, 40  # A round is long enough to include work that a library does once a second.
COUNTED_MIN = 0.95  # The share of guarded requests that the agent must have seen. The latest may not be reported yet.

Round = dict[str, float]  # Microseconds of CPU time for a request, by mode.


@dataclass(frozen=True)
class Cost:
    """The medians of the rounds."""

    plain_us: float
    guarded_ratio: float
    balance_ratio: float

    @classmethod
    def of(cls, rounds: list[Round]) -> Cost:
        guarded, balance = (round(median(each[mode] / each["plain"] for each in rounds), 3) for mode in MODES[1:])
        return cls(round(median(each["plain"] for each in rounds), 1), guarded, balance)


def measure(stack: Stack, command: list[str], client: Client, show: Callable[[str], None]) -> dict[str, Cost]:
    callers = {mode: stack.start_caller(command, mode) for mode in MODES}
    show("warming up")
    for caller in callers.values():
        caller.begin(client.warm_up)
    for caller in callers.values():
        caller.finish()
    show("without a pause")
    busy = [_busy_round(callers, client.batch, first=number % len(MODES)) for number in range(BUSY_ROUNDS)]
    show(f"{PACE} requests a second")
    paced = [_paced_round(callers) for _ in range(PACED_ROUNDS)]
    sent, counted = callers["guarded"].requests + callers["balance"].requests, stack.counted_calls()
    if counted < sent * COUNTED_MIN:
        raise InvalidRun(f"the agent counted only {counted} of {sent} guarded requests")
    return {"busy": Cost.of(busy), "paced": Cost.of(paced)}


def _busy_round(callers: dict[str, Caller], requests: int, first: int) -> Round:
    costs = {}
    for mode in MODES[first:] + MODES[:first]:
        callers[mode].begin(requests)
        costs[mode] = callers[mode].finish()
    return costs


def _paced_round(callers: dict[str, Caller]) -> Round:
    """Each caller sends in the pauses of the others."""
    for caller in callers.values():
        caller.begin(PACED_REQUESTS, pause_ms=1000 // PACE)
        time.sleep(1 / PACE / len(callers))
    return {mode: caller.finish() for mode, caller in callers.items()}
