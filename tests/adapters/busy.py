"""The case of a caller that is short of CPU. A healthy service must keep its calls, and a hang must still be limited."""

import asyncio
import time
from collections.abc import Iterator

from pods import Fault
from sick import within
from trial import Case, Trial

WORKERS, BODY, BUSY_SECONDS = 50, 1 << 18, 8
RATE, HANG_SECONDS, WAITING_MAX = 15, 16, 160  # 240 calls begin during the hang.


async def work_then_hang(trial: Trial) -> None:
    async def work(until: float) -> None:
        while time.monotonic() < until:
            await trial.call(timeout=60, size=BODY)

    await trial.serial(60)
    with trial.throttled():
        trial.phase, until = "busy", time.monotonic() + BUSY_SECONDS
        await asyncio.gather(*(work(until) for _ in range(WORKERS)))
        trial.phase, trial.most_waiting = "hang", 0
        for pod in trial.service.pods:
            trial.service.set_fault(pod, Fault.HANGS)
        hanging = await trial.start_steadily(RATE, HANG_SECONDS, {"timeout": 60})
    for pod in trial.service.pods:
        trial.service.set_fault(pod, None)
    await hanging


def limits_only_the_hang(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"warm-up": 0, "busy": 0}, guarded, twin)
    if guarded.most_waiting > WAITING_MAX:
        yield f"{guarded.most_waiting} callers waited at once, against at most {WAITING_MAX}"


def cases() -> Iterator[Case]:
    yield Case("short-of-cpu", work_then_hang, limits_only_the_hang, has_own_caller=True)
