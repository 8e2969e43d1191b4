"""The cases of a pod that stays broken. Callers avoid it, so the agent depends on the adapter's tests and lookups."""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from judges import within
from pods import Fault, Layout, Pod
from trial import Case, Trial

from measurement.sick import BOTH

# In seconds. A broken pod gets only tests after OUT_AFTER, and the agent asks for one every 15 to 20 s.
OUT_AFTER, TEST_PAUSE_MIN, TEST_PAUSE_MAX, NOTICED_WITHIN = 20, 10, 25, 30
NAMED_WITHIN = 5  # Seconds after a failed test.
CACHED_MAX = 15  # Seconds. aiohttp keeps a DNS answer for ten.
RATE = 5  # Calls a second.
LOST_MAX = 12  # Until a pod is out. Each of its connections loses a call, and some new ones go there too.

# Makes the calls of about a second.
Traffic = Callable[[Trial], Awaitable[None]]


async def serial(trial: Trial) -> None:
    await trial.serial(RATE, pause=1 / RATE)


async def bursts(trial: Trial) -> None:
    """Each burst finds several idle connections."""
    await asyncio.gather(trial.burst(RATE, delay=0.2), asyncio.sleep(1))


async def call_for(trial: Trial, traffic: Traffic, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        await traffic(trial)


async def expect(
    trial: Trial, traffic: Traffic, what: str, seconds: float, has_happened: Callable[[], Awaitable[bool]]
) -> None:
    end = time.monotonic() + seconds
    while not await has_happened():
        if time.monotonic() >= end:
            trial.unmet.append(f"expected {what} within {seconds} s")
            return
        await traffic(trial)


async def break_pod(trial: Trial, traffic: Traffic) -> Pod:
    await call_for(trial, traffic, 2)
    trial.service.set_fault(pod := trial.service.busiest_pod(), Fault.ERRORS)
    trial.phase = "leaving"
    await call_for(trial, traffic, OUT_AFTER)
    return pod


async def repaired_pod(trial: Trial, traffic: Traffic) -> None:
    """The other pods keep their connections, so only tests reach this one. Its repair has just missed one."""

    async def is_called() -> bool:
        return pod.requests > 0

    pod = await break_pod(trial, traffic)
    trial.phase, pod.requests = "out", 0
    await expect(trial, traffic, "a test of the broken pod", TEST_PAUSE_MAX, is_called)
    await expect(trial, traffic, "the pod to be named", NAMED_WITHIN, partial(trial.is_named, pod))
    trial.service.set_fault(pod, None)
    trial.phase, pod.requests = "repaired", 0
    await expect(trial, traffic, "a call to the repaired pod", NOTICED_WITHIN, is_called)


async def removed_pod(trial: Trial) -> None:
    """Each call needs a new connection, which could go to the broken pod."""

    async def is_looked_up() -> bool:
        return trial.lookups() > lookups

    async def is_dropped() -> bool:
        return not await trial.is_named(pod)

    pod = await break_pod(trial, serial)
    trial.phase = "out"
    await call_for(trial, serial, TEST_PAUSE_MAX)
    await expect(trial, serial, "the pod to be named", NAMED_WITHIN, partial(trial.is_named, pod))
    trial.publish([address for address in trial.service.addresses if address != pod.address])
    trial.phase, lookups = "removed", trial.lookups()
    await expect(trial, serial, "a lookup", CACHED_MAX, is_looked_up)
    await expect(trial, serial, "the removed pod to be no longer named", NOTICED_WITHIN, is_dropped)


def meets_expectations(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from guarded.unmet
    yield from within({"warm-up": 0, "leaving": LOST_MAX, "out": 2, "repaired": 0, "removed": 1}, guarded, twin)


def makes_single_tests(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from meets_expectations(guarded, twin)
    if not (tests := guarded.lost("out")):
        yield f"the broken pod got no test in {TEST_PAUSE_MAX} s"
    for earlier, later in itertools.pairwise(tests):
        if (pause := later.began - earlier.began) < TEST_PAUSE_MIN:
            yield f"the broken pod got two calls within {pause:.1f} s"


def cases() -> Iterator[Case]:
    waiting = partial(Case, needs_balance=True, mostly_waits=True, has_twin=False)
    for (name, traffic), is_http2 in itertools.product({"serial": serial, "idle-connections": bursts}.items(), BOTH):
        yield waiting(
            f"broken-pod/repaired/{name}/{'h2' if is_http2 else 'h1'}",
            partial(repaired_pod, traffic=traffic),
            meets_expectations,
            Layout(is_http2=is_http2),
            {"serial": 1 if traffic is serial else None},
        )
    yield waiting("broken-pod/removed", removed_pod, makes_single_tests, Layout(requests_per_connection=1))
