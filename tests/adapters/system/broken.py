"""The cases of a pod that stays broken. Callers avoid it, so the agent depends on the adapter's tests and lookups."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from judges import within
from pods import Fault, Layout, Pod
from trial import Case, Trial, over_both

from system.healthy import AGE_MIN

DROPPED_DEADLINE = 170  # Seconds. Without the lookups, the agent names a pod for three minutes after its last call.
OUT_AFTER = 12  # Seconds, or more.
IN_A_ROW = 20  # Calls that a random choice would hardly keep away from one of four pods.

# Makes a few calls, and pauses, because the agent's timers set the pace.
Traffic = Callable[[Trial], Awaitable[None]]


async def serial(trial: Trial) -> None:
    await trial.serial(2, pause=0.5)


async def bursts(trial: Trial) -> None:
    """Each burst finds several idle connections."""
    await trial.together(3)
    await asyncio.sleep(1.5)


async def break_pod(trial: Trial, traffic: Traffic) -> Pod:
    await traffic(trial)
    await traffic(trial)
    trial.phase, trial.service.next_fault = "broken", Fault.ERRORS
    await traffic(trial)
    return next(pod for pod in trial.service.pods if pod.fault)


def is_tested(trial: Trial, pod: Pod, since: int) -> bool:
    """A call that follows one on a young connection to another pod is no replacement of an aged connection."""
    opened = dict[int, float]()
    for index, (before, arrival) in enumerate(itertools.pairwise(trial.service.arrivals), start=1):
        age = trial.calls[int(arrival.key)].began - opened.setdefault(before.connection, trial.calls[int(before.key)].began)
        if index >= since and arrival.pod is pod and before.pod is not pod and age < AGE_MIN:
            return True
    return False


async def repaired_pod(trial: Trial, traffic: Traffic) -> None:
    """The other pods keep their connections, so only tests reach this one."""
    until = partial(trial.until, step=partial(traffic, trial))
    pod = await break_pod(trial, traffic)
    await traffic(trial)
    await until("a test of the broken pod", partial(is_tested, trial, pod, len(trial.service.arrivals)))
    await until("the pod to be named", partial(trial.is_named, pod))
    trial.service.set_fault(pod, None)
    trial.phase, pod.requests = "repaired", 0
    await until("a call to the repaired pod", lambda: pod.requests > 0)


async def removed_pod(trial: Trial) -> None:
    """Each call needs a new connection, which could go to the broken pod."""

    async def is_dropped() -> bool:
        return not await trial.is_named(pod)

    pod = await break_pod(trial, serial)
    await trial.until("the pod to be named", partial(trial.is_named, pod), partial(serial, trial))
    await trial.until_served(IN_A_ROW, pause=OUT_AFTER / IN_A_ROW)
    await trial.until("the pod to be named", partial(trial.is_named, pod), partial(serial, trial))
    trial.publish([address for address in trial.service.addresses if address != pod.address])
    await trial.until("the removed pod to be no longer named", is_dropped, partial(trial.serial, 1, pause=1), DROPPED_DEADLINE)


def cases() -> Iterator[Case]:
    judge = partial(within, {"warm-up": 0, "repaired": 0})
    case = partial(Case, judge=judge, needs_balance=True, has_twin=False, mostly_waits=True)
    for name, traffic in {"serial": serial, "idle-connections": bursts}.items():
        client = {"serial": 1 if traffic is serial else None}
        yield from over_both(
            case(f"broken-pod/repaired/{name}", partial(repaired_pod, traffic=traffic), client=client), extra="h2"
        )
    yield case("broken-pod/removed", removed_pod, layout=Layout(requests_per_connection=1))
