"""What a guarded call costs, beside the breakers that live inside a process.

    pip install circuitbreaker pybreaker
    cd client/python && BREAKERD=../../target/release/breakerd python3 -m tests.bench

Each way is timed in many short rounds, all ways in turn, and the quickest round of each counts: so a busy machine slows all of
them alike, or none.
"""

import time
from collections.abc import Callable

import circuitbreaker
import pybreaker

import breakerd

from .stage import Agent

ROUNDS, CALLS = 1_000, 300


def work() -> int:
    """A trivial call, so that the measured time is the breaker's overhead."""
    return 1


def nanoseconds(ways: dict[str, Callable[[], object]]) -> dict[str, float]:
    """Returns the best time per call for each variant."""
    best = dict.fromkeys(ways, float("inf"))
    for _ in range(ROUNDS):
        for name, call in ways.items():
            began = time.perf_counter_ns()
            for _ in range(CALLS):
                call()
            best[name] = min(best[name], (time.perf_counter_ns() - began) / CALLS)
    return best


def main() -> None:
    """Prints a line for each way."""
    agent = Agent()
    client = breakerd.Client(agent.socket, 5)
    service = client.service("payments")

    def in_context() -> int:
        with service.acquire():
            return work()

    try:
        while service.placed is None:
            service.acquire().success()
        ways: dict[str, Callable[[], object]] = {
            "unguarded": work,
            "breakerd, with service.acquire()": in_context,
            "breakerd, @service.guard": service.guard(work),
            "circuitbreaker": circuitbreaker.CircuitBreaker(name="bench")(work),
            "pybreaker": pybreaker.CircuitBreaker()(work),
        }
        cost = nanoseconds(ways)
        assert client.counters.unguarded == 0
    finally:
        client.close()
        agent.remove()
    print(f"{'':34}     ns  of circuitbreaker  of pybreaker")
    for name, ns in cost.items():
        print(f"{name:34} {ns:6.0f} {ns / cost['circuitbreaker']:18.2f} {ns / cost['pybreaker']:13.2f}")


if __name__ == "__main__":
    main()
