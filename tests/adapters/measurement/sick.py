"""The cases of a sick service. Each bounds what the adapter may lose, and the twin shows what the fault costs without it."""

import asyncio
import itertools
from collections.abc import Iterator
from functools import partial

from judges import within
from pods import Fault, Layout
from trial import Case, Trial

from agent import counted_failures

TIMEOUT = 2.0  # Seconds.
RATE, LATENCY = 10, 0.25  # Of overlapping calls, a second and in seconds.
SMALL_POOL, WAITING_MAX = 5, 100

# The most lost calls while the adapter leaves a sick pod: of 20 serial calls, or of 60 overlapping ones. If a pod gives no
# answer, one HTTP/2 connection can take all 20 that begin before the first timeout.
SERIAL_MAX, OVERLAPPING_MAX, MULTIPLEXED_MAX = 3, 10, 30
# The same afterwards, of 20 or 30 calls. A test of the pod costs one, and a new connection can meet it again.
LATER_MAX = 3
BOTH = (False, True)


async def sick_pod(trial: Trial, fault: Fault, *, overlaps: bool) -> None:
    if overlaps:
        await trial.steady(RATE, 2, delay=LATENCY)
    else:
        await trial.serial(12)
    trial.service.set_fault(trial.service.busiest_pod(), fault)
    trial.phase = "leaving"
    if overlaps:
        leaving = await trial.start_steadily(RATE, 6, {"delay": LATENCY, "timeout": TIMEOUT})
        trial.phase = "later"
        await asyncio.gather(leaving, trial.steady(RATE, 3, delay=LATENCY, timeout=TIMEOUT))
    else:
        await trial.serial(20, timeout=TIMEOUT)
        trial.phase = "later"
        await trial.serial(20, timeout=TIMEOUT)


async def sick_pod_after_outage(trial: Trial, outage: Fault) -> None:
    """The outage is too short to trip the breaker, and long enough for a call to each pod."""
    service = trial.service
    await trial.serial(12)
    trial.phase = "outage"
    for pod in service.pods:
        service.set_fault(pod, outage)
    await trial.serial(8, timeout=0.5)
    for pod in service.pods:
        service.set_fault(pod, None)
    trial.phase = "recovery"
    await trial.serial(20, pause=0.2)
    service.busiest_pod()
    await trial.serial(5)
    await sick_pod(trial, Fault.ERRORS, overlaps=False)


async def forced_open_pod(trial: Trial) -> None:
    """An operator takes the pod in use out, and stops it soon afterwards."""
    await trial.serial(12)
    await trial.force_open(pod := trial.service.busiest_pod())
    await trial.serial(20)
    trial.service.set_fault(pod, Fault.ERRORS)
    trial.phase = "later"
    await trial.serial(20)


async def lost_address(trial: Trial, fault: Fault) -> None:
    """The last address is lost from the start, and each call needs a new connection. The plain client may never dial it."""
    trial.service.set_fault(trial.service.pods[-1], fault)
    trial.phase = "leaving"
    leaving = await trial.start_steadily(RATE, 10, {"timeout": TIMEOUT})
    trial.phase = "later"
    await asyncio.gather(leaving, trial.steady(RATE, 10, timeout=TIMEOUT))


def avoids_and_shows_it(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"later": 8}, guarded, twin)
    if f"{guarded.service.pods[-1].address}:{guarded.service.port}" not in str(guarded.status):
        yield "the agent does not show the address"


async def hang_behind_a_small_pool(trial: Trial, streams: int) -> None:
    """200 calls begin during the hang. The streams keep flowing."""
    service = trial.service
    flowing = asyncio.create_task(trial.burst(streams, flow=15, type="text/event-stream"))
    await trial.steady(20, 5)
    trial.phase, trial.most_waiting = "hang", 0
    for pod in service.pods:
        service.set_fault(pod, Fault.HANGS)
    hanging = await trial.start_steadily(20, 10, {})
    for pod in service.pods:
        service.set_fault(pod, None)
    await asyncio.gather(hanging, flowing)
    trial.phase = "recovery"
    await trial.steady(20, 2)
    trial.phase = "later"
    await trial.steady(20, 1)


def frees_its_callers(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"warm-up": 0, "later": 0}, guarded, twin)
    if guarded.most_waiting > WAITING_MAX:
        yield f"{guarded.most_waiting} callers waited at once, against at most {WAITING_MAX}"


async def resets_under_load(trial: Trial, source: str | None) -> None:
    await trial.steady(20, 1)
    trial.service.resets_every, trial.phase = 3, "resets"
    await trial.steady(20, 8, upload=10, source=source)


def shows_the_resets(guarded: Trial, _twin: Trial) -> Iterator[str]:
    counted = counted_failures(guarded.status).total()
    failed = [call for call in guarded.lost() if call.answer.startswith("failed")]
    if counted < 0.9 * len(failed) or not failed:
        yield f"the agent counted {counted} of {len(failed)} failures"
    if guarded.status["health"]["verdict"] == "healthy":
        yield "the service reads healthy"


def cases() -> Iterator[Case]:
    balancing = partial(Case, needs_balance=True)
    for fault, has_one_address, is_http2, overlaps in itertools.product(Fault, BOTH, BOTH, BOTH):
        addresses, protocol = "one-address" if has_one_address else "four-addresses", "h2" if is_http2 else "h1"
        is_unanswered = fault in (Fault.HANGS, Fault.SILENT)
        leaving = (MULTIPLEXED_MAX if is_unanswered and is_http2 else OVERLAPPING_MAX) if overlaps else SERIAL_MAX
        yield balancing(
            f"sick-pod/{fault.value}/{addresses}/{'overlapping' if overlaps else 'serial'}/{protocol}",
            partial(sick_pod, fault=fault, overlaps=overlaps),
            partial(within, {"warm-up": 0, "leaving": leaving, "later": LATER_MAX}),
            Layout(has_one_address, is_http2),
            {"serial": None if overlaps else 1},
        )
    for outage in (Fault.ERRORS, Fault.HANGS):
        bounds = {"warm-up": 0, "leaving": SERIAL_MAX, "later": LATER_MAX}
        yield balancing(f"after-outage/{outage.value}", partial(sick_pod_after_outage, outage=outage), partial(within, bounds))
    for is_http2 in BOTH:
        name, judge = f"forced-open/{'h2' if is_http2 else 'h1'}", partial(within, {"warm-up": 0, "later": 0})
        yield balancing(name, forced_open_pod, judge, Layout(is_http2=is_http2), {"serial": 1})
    for fault in (Fault.REFUSES, Fault.SILENT):
        script = partial(lost_address, fault=fault)
        yield balancing(f"lost-address/{fault.value}", script, avoids_and_shows_it, Layout(requests_per_connection=1))
    for name, streams in {"alone": 0, "beside-a-stream": 1}.items():
        script = partial(hang_behind_a_small_pool, streams=streams)
        yield Case(f"hang-behind-a-small-pool/{name}", script, frees_its_callers, client={"pool": SMALL_POOL})
    for (body, source), is_http2 in itertools.product({"bytes": None, "one-shot": "once"}.items(), BOTH):
        name = f"resets-under-load/{body}/{'h2' if is_http2 else 'h1'}"
        yield Case(name, partial(resets_under_load, source=source), shows_the_resets, Layout(is_http2=is_http2), {"resend": 0})
