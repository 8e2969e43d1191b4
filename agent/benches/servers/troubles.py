"""Measures one trouble, on fresh servers."""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from api import Api
from load import DEADLINE, Sample, send_load
from stack import GUARDS, InvalidRun, Stack

BEFORE = 15
AFTER = 15
SLOW = 0.5


@dataclass(frozen=True)
class Trouble:
    title: str
    seconds: int
    cause: Callable[[Stack, Api, int], Awaitable[None]]
    counts_calls: bool = True


TROUBLES = {
    "restart": Trouble("PostgreSQL restarts", 5, lambda stack, _, seconds: stack.restart_database(seconds), counts_calls=False),
    "route": Trouble("One API route returns 500", 20, lambda _, api, seconds: api.break_route("quote", seconds)),
    # Longer than the application's timeout, or pybreaker would never see a failure.
    "hang": Trouble("The API hangs", 40, lambda _, api, seconds: api.hang(seconds)),
}


@dataclass(frozen=True)
class Score:
    requests: int
    answered_percent: float
    failing_calls: int | None


async def measure(trouble: Trouble, stack: Stack, seed: int) -> dict[str, Score]:
    api = Api()

    def report(phase: str) -> None:
        print(f"{trouble.title}: {phase}", file=sys.stderr)

    async def disturb() -> None:
        report(f"healthy for {BEFORE} s")
        await asyncio.sleep(BEFORE)
        report(f"trouble for {trouble.seconds} s")
        await trouble.cause(stack, api, trouble.seconds)
        report(f"recovery for {AFTER} s")

    report("starting the servers")
    server = await asyncio.start_server(api.serve, "127.0.0.1", 0, backlog=1024)
    try:
        await stack.start(server.sockets[0].getsockname()[1])
        samples, _ = await asyncio.gather(send_load(stack.hosts, seed, BEFORE + trouble.seconds + AFTER), disturb())
    finally:
        server.close()
    stack.check()
    scores = {}
    for guard in GUARDS:
        own = [sample for sample in samples if sample.guard == guard]
        check_speed(guard, own)
        answered = [sample.latency <= DEADLINE for sample in own if sample.due >= BEFORE]
        failing_calls = api.failing_calls[guard] if trouble.counts_calls else None
        scores[guard] = Score(len(answered), round(100 * sum(answered) / len(answered), 1), failing_calls)
    return scores


def check_speed(guard: str, samples: list[Sample]) -> None:
    bad = [sample.latency > SLOW for sample in samples if sample.due < BEFORE - SLOW]
    if sum(bad) > len(bad) / 100:
        raise InvalidRun(
            f"the machine seems too slow: before the trouble, {sum(bad)} of {len(bad)} requests "
            f"to the {guard} copy failed or took over {SLOW} s"
        )
    if (lag := max(sample.lag for sample in samples)) > SLOW:
        raise InvalidRun(f"the machine is too slow: a request was sent {lag:.1f} s late")
