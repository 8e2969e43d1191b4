"""The system, its requests and its troubles. Times are in seconds since the trouble began."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass

BALANCERS = ("cluster", "no-gossip", "envoy-tuned", "envoy", "random")
HOSTS = 8
INSTANCES = 6
LATENCY = 0.1  # The median of a healthy instance.
DEADLINE = 5 * LATENCY
TIMEOUT = 2
BEFORE, DURATION, AFTER = 10, 30, 5


@dataclass(frozen=True)
class Call:
    host: int
    instance: int
    time: float


@dataclass(frozen=True)
class Trouble:
    title: str
    affects: Callable[[Call], bool]
    error_rate: float = 0
    delay: float = 0


TROUBLES = {
    "errors": Trouble("one fails all calls", lambda call: call.instance == 0, error_rate=1),
    "partial": Trouble("one fails half of its calls", lambda call: call.instance == 0, error_rate=0.5),
    "hang": Trouble("one hangs", lambda call: call.instance == 0, delay=2 * TIMEOUT),
    "slow": Trouble("one is eight times slower", lambda call: call.instance == 0, delay=7 * LATENCY),
    "link": Trouble("one hangs for one host", lambda call: call.instance == call.host == 0, delay=2 * TIMEOUT),
    "most": Trouble("four fail 20 %", lambda call: call.instance < 4, error_rate=0.2),
}

# The ports of each copy of the service, by trouble and balancer.
Ports = dict[tuple[str, str], list[int]]


@dataclass(frozen=True)
class Load:
    seed: int
    rate: int  # Requests a second on each host.
    repeatable: bool  # Whether a request may get a second attempt.

    def arrivals(self, trouble: str, host: int) -> Iterator[float]:
        """Poisson arrivals, which are the same for all balancers."""
        rng, due = random.Random(f"{self.seed} {trouble} {host}"), float(-BEFORE)
        while (due := due + rng.expovariate(self.rate)) < DURATION + AFTER:
            yield due
