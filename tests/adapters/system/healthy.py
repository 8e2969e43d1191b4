"""The cases of a healthy service. The adapter must lose no call that its twin serves, and send none more often."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

from judges import blames_nothing, counts_no_failure, does_no_harm, fails_alike, serves_alike
from pods import POD_ADDRESSES, Drop, Layout
from trial import Case, Trial, over_both

from agent import counted_failures

MEGABYTE = 1 << 20
ONE_SHOT: dict[str, Any] = {"upload": 1000, "source": "once"}  # Such a request cannot be sent again.
METHODS: dict[str, dict[str, Any]] = {"get": {}, "post": ONE_SHOT}
BURST = 12  # More failures than trip a breaker.
# In seconds. The libraries take a connection for idle after one, and `balance` retires it after 50 to 70.
IDLE, AGE_MIN, AGE_MAX = 2, 50, 70
USUAL_LATENCY = 8  # Seconds, of the service whose callers leave.
# Milliseconds. The call must have reached the server: in httpcore and hyper, an earlier cancellation fails other calls.
CANCEL_AFTER = 3000


async def serial_calls(trial: Trial) -> None:
    await trial.serial(20)


def keeps_connections(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from counts_no_failure(guarded, twin)
    aged = (guarded.calls[-1].ended - guarded.calls[0].began) // AGE_MIN
    if guarded.service.connections > (twin.service.connections + 1) * (1 + aged):
        yield f"opened {guarded.service.connections} connections, against {twin.service.connections}"


async def bursts_after_idleness(trial: Trial, drop: Drop, pause: float = 0, **options: Any) -> None:
    """A retry can meet another dead connection, so a call may need an attempt for each.

    In a burst, that depends on a race. The last call is alone, so it meets them in both trials.
    """
    await trial.together(BURST, **options)
    for count in (BURST, 1):
        # One that is still being opened may not be idle for long enough.
        used = trial.service.used_connections()
        await asyncio.sleep(IDLE)
        for connection in used:
            connection.drop(drop)
        await asyncio.sleep(pause)
        await trial.together(count, attempts=2 * BURST + 1, **options)


def excuses_dead_connections(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from serves_alike(guarded, twin)
    yield from blames_nothing(guarded)
    # A twin that is delayed for seconds closes its idle connections itself.
    if twin.calls[-1].key in twin.service.dropped:
        yield from fails_alike(guarded, twin)


async def slow_handshakes(trial: Trial) -> None:
    await trial.together(3, upload=10)
    await trial.together(5, upload=10)


async def rotating_addresses(trial: Trial) -> None:
    """Some load balancers answer with other addresses each time, and the earlier ones keep working."""
    held = []
    for turn in range(6):
        trial.publish([POD_ADDRESSES[(turn + offset) % len(POD_ADDRESSES)] for offset in range(1 + turn % 2)])
        held.append(await trial.hold(1, f"turn-{turn}", upload=10))
        await trial.serial(3, upload=10)
        await trial.release(f"turn-{turn - 1}")
    await trial.release("turn-5", *held)


async def aged_connections(trial: Trial) -> None:
    await trial.steady(4, AGE_MAX + 5, delay=0.6, **ONE_SHOT)


async def redirects(trial: Trial) -> None:
    await trial.serial(4, redirect=302)
    await trial.serial(4, redirect=307, upload=1000)
    await trial.serial(4, redirect=302, to=trial.other_origin)
    await trial.together(8, redirect=302)


async def serial_uploads(trial: Trial, **options: Any) -> None:
    await trial.serial(2)
    await trial.serial(2, **options)


async def uploads(trial: Trial, **options: Any) -> None:
    await serial_uploads(trial, **options)
    await trial.together(3, **options)


async def unread_bodies(trial: Trial) -> None:
    """The agent would take calls that stay in flight for a hang. The held call shows that it has the latest count."""
    await trial.serial(6, read="none")
    await trial.serial(6, read="none", size=MEGABYTE // 4)
    await trial.serial(6, read="never", flow=0.1, flow_until="never")
    await trial.until("only the held call in flight", partial(is_alone_in_flight, trial))


async def is_alone_in_flight(trial: Trial) -> bool:
    """Each look has its own call, because a library does not count one that began while the agent was late."""
    held = await trial.hold(1, name := f"alone-{len(trial.calls)}")
    await asyncio.sleep(1)
    in_flight: int = (await trial.read_status())["in_flight"]
    await trial.release(name, held)
    return in_flight == 1


async def cancellations(trial: Trial) -> None:
    """Callers leave before the usual latency, and while a download flows. Their connection may carry other calls."""
    await trial.burst(12, delay=USUAL_LATENCY)
    others = await trial.hold(6, "others", upload=10)
    await trial.burst(6, hold="never", cancel=CANCEL_AFTER, is_spared=True)
    await trial.burst(6, flow=0.1, flow_until="never", cancel=CANCEL_AFTER, is_spared=True)
    await trial.release("others", others)
    await trial.serial(5)


def counts_no_early_cancellation(guarded: Trial, twin: Trial) -> Iterator[str]:
    """A caller that is delayed beyond the usual latency may count as having given up."""
    yield from serves_alike(guarded, twin)
    late = sum(call.is_spared and call.seconds >= USUAL_LATENCY for call in guarded.calls)
    if (failures := counted_failures(guarded.status)).total() > late:
        yield f"the agent counted {failures}, although only {late} cancellations were late"


async def retried_calls(trial: Trial, first: str) -> None:
    for _ in range(6):
        await trial.serial(3)
        await trial.serial(1, first=first)


async def calls_after_an_error(trial: Trial) -> None:
    """`balance` retires the connection of the error."""
    for _ in range(3):
        await trial.serial(3)
        await trial.serial(1, first="500", is_spared=True)
    await trial.serial(3)


async def errors_among_calls(trial: Trial) -> None:
    """Their connections are retired beside calls that cannot be sent again: some at the server, and some just beginning."""
    await trial.serial(4)
    for turn in range(4):
        held = await trial.hold(3, f"turn-{turn}", **ONE_SHOT)
        await asyncio.gather(trial.call(first="500", is_spared=True), trial.serial(3, pause=0, **ONE_SHOT))
        await trial.release(f"turn-{turn}", held)


def cases() -> Iterator[Case]:
    case, extra = partial(Case, judge=counts_no_failure), partial(Case, judge=counts_no_failure, is_extra=True)
    # Among several addresses, a slow call is a reason to leave a connection.
    keeping = partial(Case, script=serial_calls, judge=keeps_connections, layout=Layout(has_one_address=True))
    yield from over_both(keeping("serial-calls", client={"serial": 1}, is_extra=True))
    yield keeping("guard-for-each-call", client={"guard": "each"})
    for drop, method, extra_protocol, is_extra in (
        (Drop.FORGOTTEN, "post", None, False),
        (Drop.FORGOTTEN, "get", None, True),
        (Drop.CLOSED_UNNOTICED, "post", None, True),
        (Drop.CLOSED_UNNOTICED, "get", "h2", False),
    ):
        script = partial(bursts_after_idleness, drop=drop, **METHODS[method])
        idle = Case(f"idle/{drop.value}/{method}", script, excuses_dead_connections, is_extra=is_extra)
        yield from over_both(idle, extra_protocol)
    yield from over_both(case("slow-handshakes", slow_handshakes, layout=Layout(handshake=2.5)), extra="h2")
    yield from over_both(case("addresses/rotating", rotating_addresses, layout=Layout(requests_per_connection=3)), extra="h2")
    yield from over_both(extra("aged-connections", aged_connections, mostly_waits=True))
    yield from over_both(case("redirects", redirects), extra="h2")
    large: dict[str, Any] = {"upload": MEGABYTE // 4, "source": "once"}
    yield from over_both(extra("upload/large", partial(uploads, upload=4 * MEGABYTE), client={"uploads": "concurrent"}))
    yield from over_both(case("upload/one-shot", partial(uploads, **large), client={"uploads": "concurrent"}))
    yield case("upload/serial/h2", partial(serial_uploads, **large), layout=Layout(is_http2=True))
    yield from over_both(case("unread-bodies", unread_bodies, has_twin=False), extra="h2")
    yield from over_both(Case("cancellations", cancellations, counts_no_early_cancellation), extra="h1")
    yield from over_both(Case("errors-among-calls", errors_among_calls, does_no_harm))
    yield Case("retries/status", partial(retried_calls, first="503"), does_no_harm, client={"retries": "status"})
    # Some clients retry only on a connection that they have used before, so a slow call must not retire it.
    retried, one = partial(retried_calls, first="reset"), Layout(has_one_address=True)
    yield Case("retries/connection", retried, does_no_harm, one, {"retries": "connection"})
    yield Case("later-interceptor/errors", calls_after_an_error, does_no_harm, client={"hook": "errors"})
    yield case("later-interceptor/bodies", partial(uploads, upload=5000, source="once"), client={"hook": "bodies"})
