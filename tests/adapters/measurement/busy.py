"""The cases of a caller that is short of CPU. A healthy service must keep its calls, and a hang must still be limited."""

import asyncio
import time
from collections.abc import Iterator

from judges import within
from pods import Fault
from trial import Case, Trial

WORKERS, BODY, BUSY_SECONDS = 50, 1 << 18, 8
# 72 calls begin during the hang. Their handshakes must not use up the caller's time, even on a slow machine.
RATE, STEADY_SECONDS, HANG_SECONDS, WAITING_MAX = 4, 3, 18, 56


async def work_hard(trial: Trial) -> None:
    async def work(until: float) -> None:
        while time.monotonic() < until:
            await trial.call(timeout=60, size=BODY)

    await trial.serial(60)
    with trial.throttled(share=0.1):
        trial.phase, until = "busy", time.monotonic() + BUSY_SECONDS
        await asyncio.gather(*(work(until) for _ in range(WORKERS)))


def loses_nothing(guarded: Trial, twin: Trial) -> Iterator[str]:
    return within({"warm-up": 0, "busy": 0}, guarded, twin)


async def hang(trial: Trial) -> None:
    await trial.serial(60)
    with trial.throttled(share=0.1):
        await (await trial.start_steadily(RATE, STEADY_SECONDS, {"timeout": 60}))
        trial.phase, trial.most_waiting = "hang", 0
        for pod in trial.service.pods:
            trial.service.set_fault(pod, Fault.HANGS)
        hanging = await trial.start_steadily(RATE, HANG_SECONDS, {"timeout": 60})
    for pod in trial.service.pods:
        trial.service.set_fault(pod, None)
    await hanging


def limits_the_hang(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"warm-up": 0}, guarded, twin)
    if guarded.most_waiting > WAITING_MAX:
        yield f"{guarded.most_waiting} callers waited at once, against at most {WAITING_MAX}"


def cases() -> Iterator[Case]:
    yield Case("short-of-cpu/busy", work_hard, loses_nothing, has_own_caller=True)
    yield Case("short-of-cpu/hang", hang, limits_the_hang, has_own_caller=True)
