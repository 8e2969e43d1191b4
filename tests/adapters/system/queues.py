"""The cases of a client with a small pool. A wait in its queue is the service's fault only while the service hangs."""

import asyncio
import time
from collections.abc import Awaitable, Iterator
from functools import partial
from typing import Any

from judges import counts_no_failure, within
from pods import Fault
from trial import Case, Trial

from agent import Status

POOL, WARM_UP, QUEUED = 4, 12, 20
WAIT = 3  # Seconds in the queue, or more. The libraries suspect a silent service after one.
STREAM: dict[str, Any] = {"type": "text/event-stream", "flow": 0.1}


async def block_pool(trial: Trial, *, with_streams: bool) -> Awaitable[object]:
    await trial.serial(WARM_UP)
    if with_streams:
        return await trial.hold(POOL, "pool", at="flow_until", **STREAM)
    return await trial.hold(POOL, "pool", service=f"another-{trial.name}")


async def blocked_queue(trial: Trial, *, with_streams: bool) -> None:
    blockers = await block_pool(trial, with_streams=with_streams)
    queued = [trial.call() for _ in range(QUEUED)]
    await asyncio.sleep(WAIT)
    await trial.until_status("no queued call in flight", lambda status: status["in_flight"] == 0)
    released = time.monotonic()
    await trial.release("pool", blockers, *queued)
    # No call can have spent longer with the service. The factor covers the steps of the agent's histogram.
    longest = 2 * max(time.monotonic() - released, *(call.seconds for call in trial.calls[:WARM_UP]))
    if not with_streams:
        await trial.until_status(f"a median latency below {longest:.1f} s", partial(has_latency_below, longest))


def has_latency_below(seconds: float, status: Status) -> bool:
    return status["latency"] is None or status["latency"]["p50_us"] <= seconds * 1e6


async def timeouts_in_the_queue(trial: Trial, *, with_streams: bool) -> None:
    blockers = await block_pool(trial, with_streams=with_streams)
    await trial.burst(QUEUED, timeout=WAIT, is_spared=True)
    await trial.release("pool", blockers)
    await trial.serial(5)


async def hang(trial: Trial, streams: int) -> None:
    """The streams keep flowing. The calls in the pool are too few for a limit, so it needs those in the queue."""

    async def start_call() -> None:
        hanging.append(trial.call())
        await asyncio.sleep(0.05)

    service, hanging = trial.service, list[Awaitable[None]]()
    flowing = await trial.hold(streams, "streams", at="flow_until", **STREAM)
    await trial.until_served(2 * WARM_UP)
    trial.phase = "hang"
    for pod in service.pods:
        service.set_fault(pod, Fault.HANGS)
    await trial.until("a rejection", lambda: any(call.is_rejected for call in trial.lost("hang")), start_call)
    for pod in service.pods:
        service.set_fault(pod, None)
    await trial.release("streams", flowing, *hanging)
    trial.phase = "recovery"
    await trial.until_served(10)


def only_rejects(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"warm-up": 0}, guarded, twin)
    if guarded.errors:
        yield f"attempts failed: {dict(guarded.errors)}"


def cases() -> Iterator[Case]:
    case = partial(Case, client={"pool": POOL}, has_twin=False)
    for name, streams in {"alone": 0, "beside-a-stream": 1}.items():
        script, limits = partial(hang, streams=streams), {"adaptive_concurrency": "on"}
        yield case(f"hang-behind-a-small-pool/{name}", script, only_rejects, policy=limits, is_extra=not streams)
    for name, with_streams in {"another-service": False, "streams": True}.items():
        for ending, queue in {"waiting": blocked_queue, "timing-out": timeouts_in_the_queue}.items():
            script = partial(queue, with_streams=with_streams)
            client = {"pool": POOL, "named": 1, "queue_timeout": 1 if queue is timeouts_in_the_queue else None}
            yield case(f"queue/held-by-{name}/{ending}", script, counts_no_failure, client=client, is_extra=with_streams)
