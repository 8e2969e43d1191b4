"""The cases of event streams, whose service sends its headers on time, whether it is healthy or not."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

from answers import FlowFault
from judges import counts_no_failure, within
from pods import Layout
from trial import PATIENT, Case, Trial, over_both

WORKERS = 8
STREAM: dict[str, Any] = {"type": "text/event-stream", "flow": 0.1, "read": "events"}
QUIET = 2  # Seconds, or more. Calls that hold the workers for so long get further ones rejected.
PROBES = 3
# After a stream has waited so many seconds for its first data, a library needs so many quicker ones in a row.
PROMPT, PROMPT_STREAMS = 5, 20
# One success ends an outage, so a probe that is reported too early shows at once. Rejections earn the probes, because
# a short `recovery_timeout` would also end the run of failures whenever the machine delays a call.
TRIPPING = {"failure_threshold": 3, "success_threshold": 1, "ramp": "off"}


async def slow_first_data(trial: Trial) -> None:
    """More streams than workers wait for their first data. They begin in turn, so only one can wait for its headers."""
    await trial.serial(12)
    streams = [await trial.hold(1, "data", at="hold_data", **STREAM) for _ in range(WORKERS)]
    await asyncio.sleep(QUIET)
    streams += [await trial.hold(1, "data", at="hold_data", **STREAM) for _ in range(WORKERS // 2)]
    await trial.until_status("no stream in flight", lambda status: status["in_flight"] == 0)
    await trial.until_status("the verdict healthy", lambda status: status["health"]["verdict"] == "healthy")
    await trial.release("data", *streams)


async def sick_streams(trial: Trial, fault: FlowFault) -> None:
    async def probe() -> None:
        await trial.serial(1, 0.2, timeout=timeout, **stream)
        if not trial.calls[-1].is_rejected:
            states.append((await trial.read_status())["state"])

    def has_failed_probes() -> bool:
        """The first of these streams may have tripped the breaker."""
        return len(states) > PROBES and "closed" not in states[-PROBES - 1 :]

    def are_prompt() -> bool:
        latest = trial.calls[-PROMPT_STREAMS:]
        return len(latest) == PROMPT_STREAMS and all(call.seconds < PROMPT for call in latest)

    async def is_closed() -> bool:
        return bool((await trial.read_status())["state"] == "closed")

    states = list[str]()  # After each stream that has reached the sick service.
    stream: dict[str, Any] = STREAM | ({"around": trial.name} if fault is FlowFault.ERROR_EVENT else {})
    # The library learns that the service's streams are prompt, and end by themselves.
    await trial.until("prompt streams", are_prompt, partial(trial.serial, 1, pause=0, **stream))
    trial.phase = "sick"
    trial.service.flows.set_fault(fault)
    # A stall after data is a silence of four times the longest that the library has seen.
    longest = max(call.seconds for call in trial.calls)
    timeout = {FlowFault.STALLS_BEFORE_DATA: 1.5, FlowFault.STALLS_AFTER_DATA: 2 + 4 * longest}.get(fault, PATIENT)
    await trial.until(f"{PROBES} failed probes in a row", has_failed_probes, probe)
    await trial.until_status("a verdict other than healthy", lambda status: status["health"]["verdict"] != "healthy")
    trial.phase = "recovery"
    trial.service.flows.set_fault(None)
    await trial.until("a closed breaker", is_closed, partial(trial.serial, 1, 0.2, **stream))
    await trial.until_served(5, **stream)


def cases() -> Iterator[Case]:
    case = partial(Case, layout=Layout(has_one_address=True), has_twin=False)
    for fault in FlowFault:
        script, is_extra = partial(sick_streams, fault=fault), fault is FlowFault.STALLS_AFTER_DATA
        sick = case(
            f"failing-streams/{fault.value}", script, partial(within, {"warm-up": 0}), policy=TRIPPING, is_extra=is_extra
        )
        yield from over_both(sick, extra="h2")
    reserve = {"adaptive_concurrency": "on"}
    yield case("streams/held-first-data", slow_first_data, counts_no_failure, client={"workers": WORKERS}, policy=reserve)
