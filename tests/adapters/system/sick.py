"""The cases of a sick pod, whose connections the adapter must leave, and of failures that the agent must learn of."""

import itertools
from collections.abc import Iterator
from functools import partial
from typing import Any

from judges import within
from pods import Fault, Layout
from trial import Call, Case, Trial, over_both

from agent import counted_failures
from system.healthy import AGE_MIN

IN_A_ROW = 12  # Served calls that show that the adapter has left a pod.
OVERLAPPING = 4
IDLE_MIN = 0.9  # Seconds. The reset of a connection that has rested for less always counts.
RESETS = 6


async def sick_pod(trial: Trial, fault: Fault) -> None:
    await trial.serial(4)
    trial.phase, trial.service.next_fault = "leaving", fault
    await trial.until_served(IN_A_ROW)


def loses_one_call_a_connection(guarded: Trial, twin: Trial) -> Iterator[str]:
    service = guarded.service
    yield from within({"warm-up": 0, "leaving": sum(pod.accepted for pod in service.pods if pod.fault)}, guarded, twin)
    bad = [arrival.connection for arrival in service.arrivals if arrival.fault]
    if len(set(bad)) < len(bad):
        yield f"the sick pod's calls came over the connections {bad}"


async def timeouts(trial: Trial, count: int) -> None:
    """Only the calls that the server holds have a short timeout. Some clients show it as a cancellation, so it is unusual."""

    def has_hung() -> bool:
        return any(trial.calls[int(arrival.key)].is_spared for arrival in trial.service.arrivals)

    await trial.serial(4)
    await trial.together(count)
    timeout = max(1, 3 * max(call.seconds for call in trial.calls))
    trial.phase = "hang"
    await trial.until("a call that hangs", has_hung, lambda: trial.burst(count, hold="never", timeout=timeout, is_spared=True))
    trial.phase = "later"
    await trial.together(count)
    await trial.serial(4)


def leaves_hanging_connections(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"warm-up": 0, "later": 0}, guarded, twin)
    hang, later = (
        {each.connection for each in guarded.service.arrivals if guarded.calls[int(each.key)].phase == phase}
        for phase in ("hang", "later")
    )
    if hang & later:
        yield f"kept the connections {hang & later} after their timeouts"


async def dead_address(trial: Trial, fault: Fault) -> None:
    """The last address is dead from the start, and each call needs a new connection.

    Some clients leave a silent address only at their timeout, so a call may be lost to it.
    """
    options: dict[str, Any] = {"timeout": 3} if fault is Fault.SILENT else {}
    trial.service.set_fault(pod := trial.service.pods[-1], fault)
    trial.phase = fault.value
    await trial.serial(1, **options)
    await trial.until("the address to be named", partial(trial.is_named, pod), lambda: trial.serial(3, **options))


async def forced_open_pod(trial: Trial) -> None:
    """An operator takes the pod in use out, which must be left before the connection has aged anyway."""

    def is_left() -> bool:
        return all(arrival.pod is not pod for arrival in arrivals[-IN_A_ROW:])

    await trial.serial(4)
    arrivals = trial.service.arrivals
    await trial.force_open(pod := arrivals[-1].pod)
    await trial.until("the pod to be left", is_left, lambda: trial.serial(1), deadline=AGE_MIN)


async def resets(trial: Trial, source: str | None) -> None:
    await trial.serial(12)
    trial.service.resets_every, trial.phase = 3, "resets"
    step = partial(trial.serial, 3, pause=0, upload=10, source=source)
    await trial.until("resets of busy connections", lambda: len(busy_resets(trial)) >= RESETS, step)
    count = len(busy_resets(trial))
    await trial.until_status(f"{count} counted failures", lambda status: counted_failures(status).total() >= count)
    await trial.until("a verdict other than healthy", partial(reads_sick, trial), step)


async def reads_sick(trial: Trial) -> bool:
    return bool((await trial.read_status())["health"]["verdict"] != "healthy")


def busy_resets(trial: Trial) -> list[Call]:
    """Returns the failed calls whose connection cannot have been idle, because its previous call had only just begun."""
    previous, found = dict[int, Call](), []
    for arrival in trial.service.arrivals:
        call, earlier = trial.calls[int(arrival.key)], previous.get(arrival.connection)
        if earlier and call.answer.startswith("failed") and call.ended - earlier.began < IDLE_MIN:
            found.append(call)
        previous[arrival.connection] = call
    return found


def cases() -> Iterator[Case]:
    serves_the_warm_up = partial(within, {"warm-up": 0})
    balancing = partial(Case, client={"serial": 1}, needs_balance=True, has_twin=False)
    usual = {(Fault.ERRORS, True, False), (Fault.THROTTLES, False, True), (Fault.REFUSES, False, False)}
    for variant in itertools.product((Fault.ERRORS, Fault.THROTTLES, Fault.REFUSES), (False, True), (False, True)):
        fault, has_one_address, is_http2 = variant
        yield balancing(
            f"sick-pod/{fault.value}/{'one-address' if has_one_address else 'four-addresses'}/{'h2' if is_http2 else 'h1'}",
            partial(sick_pod, fault=fault),
            loses_one_call_a_connection,
            Layout(has_one_address, is_http2),
            is_extra=variant not in usual,
        )
    yield from over_both(balancing("timeouts/serial", partial(timeouts, count=1), leaves_hanging_connections), extra="h2")
    overlapping = balancing("timeouts/overlapping", partial(timeouts, count=OVERLAPPING), leaves_hanging_connections, client={})
    yield from over_both(overlapping, extra="h1")
    for fault in (Fault.REFUSES, Fault.SILENT):
        script = partial(dead_address, fault=fault)
        yield balancing(
            f"dead-address/{fault.value}", script, partial(within, {"refuses": 0}), Layout(requests_per_connection=1)
        )
    yield from over_both(balancing("forced-open", forced_open_pod, serves_the_warm_up), extra="h2")
    for body, source in {"bytes": None, "one-shot": "once"}.items():
        case = Case(
            f"resets/{body}",
            partial(resets, source=source),
            serves_the_warm_up,
            client={"resend": 0, "serial": 1},
            has_twin=False,
            is_extra=not source,
        )
        yield from over_both(case, extra="h2")
