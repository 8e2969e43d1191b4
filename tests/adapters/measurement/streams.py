"""The cases of event streams, whose service sends its headers on time, whether it is healthy or not."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

from answers import FlowFault
from judges import counts_no_failure, within
from pods import Layout
from trial import Case, Trial, describe, over_both

RATE, HEALTHY_RATE = 6, 4  # Calls a second. Each long stream costs the server a handshake.
WORKERS = 8
# In seconds. The timeout is far longer than a pause between two events, even on a busy machine.
TIMEOUT, LONG_TIMEOUT, FOREVER, SICK_PHASE, RECOVERY_MAX = 3, 30, 600, 6, 60
READ_TIMEOUT = {"silence": TIMEOUT * 1000 - 200}
# The most calls that may reach a sick service: of the 36 after the onset, or of all 72 if none times out.
REACHED_MAX, WAITING_MAX = 24, 36

Options = dict[str, Any]
# Without the delay, a busy machine's handshakes would look like a slowdown.
STREAM: Options = {"type": "text/event-stream", "delay": 0.2, "flow": 0.3, "read": "events"}
LONG: Options = {"flow": 6, "rate": 2}  # More events would overload the server.
TIMES_OUT: Options = {"timeout": TIMEOUT, "is_spared": True}


async def stream(trial: Trial, seconds: float, *kinds: Options) -> None:
    """Starts streams with these options in turn, notes the verdict while they are open, and waits for them."""
    streams = await trial.start_steadily(HEALTHY_RATE, seconds, *[STREAM | kind for kind in kinds])
    await asyncio.gather(streams, trial.note_verdict())


async def warm_up(trial: Trial, **options: Any) -> None:
    """The library learns that the service's streams are prompt, and end by themselves."""
    await trial.steady(RATE, 2.5, **STREAM, **options)


async def subscriptions(trial: Trial, start: Options, later: Options) -> None:
    """With a timeout, a stream begins whenever one ends, as if twelve subscribers reconnected."""
    starting = await trial.start_steadily(HEALTHY_RATE, TIMEOUT, STREAM | start)
    await asyncio.gather(starting, stream(trial, 3 * TIMEOUT, later))


async def usual_streams(trial: Trial, seconds: float, kinds: list[Options]) -> None:
    await warm_up(trial)
    await stream(trial, seconds, *kinds)


async def slow_first_data(trial: Trial) -> None:
    await stream(trial, 12, {"think": 3})


async def many_open_streams(trial: Trial) -> None:
    await usual_streams(trial, 6, [LONG])


def reads_healthy(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from counts_no_failure(guarded, twin)
    if unsent := [call for call in guarded.calls if not guarded.service.requests[call.key]]:
        yield f"did not send {describe(unsent)}"
    if (verdicts := {*guarded.verdicts, guarded.status["health"]["verdict"]}) != {"healthy"}:
        yield f"the verdicts were {sorted(verdicts)}"


async def sick_streams(trial: Trial, fault: FlowFault, patience: float = TIMEOUT, **repaired: Any) -> None:
    guard = {"around": trial.name} if fault is FlowFault.ERROR_EVENT else {}
    await warm_up(trial, **guard)
    trial.service.flows.set_fault(fault)
    sick = []
    for phase in ("onset", "sick"):
        trial.phase = phase
        sick.append(await trial.start_steadily(RATE, SICK_PHASE, STREAM | guard | {"timeout": patience}))
    await trial.note_verdict()
    trial.service.flows.set_fault(None)
    await asyncio.gather(*sick, recover(trial, STREAM | guard | repaired))


async def recover(trial: Trial, options: Options) -> None:
    """Continues until all calls have reached the service for two seconds more than a stream lasts. Those are `later`."""
    trial.phase, streams = "recovery", []
    for _ in range(RECOVERY_MAX):
        streams.append(await trial.start_steadily(RATE, 1, options))
        latest = trial.calls[-RATE * (2 + int(options["flow"])) :]
        if all(call.phase == "recovery" and trial.service.requests[call.key] for call in latest):
            for call in latest:
                call.phase = "later"
            break
    else:
        trial.unmet.append(f"the service did not get its traffic back within {RECOVERY_MAX} s")
    await asyncio.gather(*streams)


def spares_the_service(phases: list[str], bound: int, guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from within({"warm-up": 0, "later": 0}, guarded, twin)
    yield from guarded.unmet
    own, plain = (
        sum(each.service.requests[call.key] for call in each.calls if call.phase in phases) for each in (guarded, twin)
    )
    if not own <= bound < plain:
        yield f"{own} calls reached the sick service, against at most {bound}, and {plain} of the plain client"
    if "healthy" in guarded.verdicts:
        yield "the sick service reads healthy"


def healthy_cases() -> Iterator[Case]:
    case = partial(Case, judge=reads_healthy, client={"workers": WORKERS})
    for name, quiet, ending in (("quiet", 10, {}), ("reconnecting", FOREVER, TIMES_OUT)):
        silent, busy = {"think": quiet} | ending, {"flow": 1, "linger": quiet} | ending
        client = {"workers": WORKERS} | (READ_TIMEOUT if ending else {})
        yield case(f"streams/{name}/from-the-start", partial(subscriptions, start=silent, later=silent), client=client)
        later = silent if ending else busy
        yield case(f"streams/{name}/after-a-busy-start", partial(subscriptions, start=busy, later=later), client=client)
    yield case("streams/sometimes-thinking", partial(usual_streams, seconds=12, kinds=[{"think": 8}, {}]))
    yield case("streams/slow-first-data/with-workers", slow_first_data)
    yield case("streams/slow-first-data/without-workers", slow_first_data, client={})
    yield case("streams/many-open", many_open_streams, client={"workers": 2 * WORKERS}, policy={"max_concurrent": 2 * WORKERS})
    readers: list[Options] = [{"pause": 2000}, {"pause": 3500} | TIMES_OUT, {"read": "first"}, {"read": "none"}]
    yield from over_both(
        case("streams/readers", partial(usual_streams, seconds=4, kinds=[{"flow": 3, "rate": 4} | each for each in readers]))
    )
    for name, deadline in {"timeout": TIMES_OUT, "cancel": {"cancel": TIMEOUT * 1000, "is_spared": True}}.items():
        yield from over_both(case(f"streams/deadline/{name}", partial(usual_streams, seconds=5, kinds=[LONG | deadline])))


def sick_cases() -> Iterator[Case]:
    # With several addresses, `balance` would first wait for a timeout at each, as in any hang.
    case = partial(Case, judge=partial(spares_the_service, ["sick"], REACHED_MAX), layout=Layout(has_one_address=True))
    for fault in FlowFault:
        client = {} if fault is FlowFault.ERROR_EVENT else READ_TIMEOUT
        yield from over_both(case(f"sick-streams/{fault.value}", partial(sick_streams, fault=fault), client=client))
    stall = partial(sick_streams, fault=FlowFault.STALLS_BEFORE_DATA)
    yield case(
        "sick-streams/long-timeout",
        partial(stall, patience=LONG_TIMEOUT),
        judge=partial(spares_the_service, ["onset", "sick"], WAITING_MAX),
    )
    yield case("sick-streams/long-streams-after-the-repair", partial(stall, **LONG | {"flow": 8}))


def cases() -> Iterator[Case]:
    yield from healthy_cases()
    yield from sick_cases()
