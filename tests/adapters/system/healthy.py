"""The cases of a healthy service. The adapter must lose no call that its twin serves, and send none more often."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any

from pods import IDLE_LIMIT, POD_ADDRESSES, Fault, Idle, Layout
from trial import Case, Judge, Trial, describe

POOL = 4
MEGABYTE = 1 << 20


def does_no_harm(guarded: Trial, twin: Trial) -> Iterator[str]:
    if unserved := [call for call in twin.lost() if not call.is_spared]:
        yield f"the plain client lost {describe(unserved)}"
    pairs = zip(guarded.calls, twin.calls, strict=True)
    if lost := [own for own, plain in pairs if plain.is_served and not (own.is_served or own.is_spared)]:
        yield f"lost {describe(lost)}"
    sent, plain = guarded.service.requests, twin.service.requests
    if repeated := [call for call in guarded.calls if sent[call.key] > max(plain[call.key], 1)]:
        yield f"sent too often: {describe(repeated)}"
    # The program's retries would hide these.
    if guarded.errors and not twin.errors and not guarded.lost():
        yield f"attempts failed: {dict(guarded.errors)}"


def counts_no_failure(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from does_no_harm(guarded, twin)
    if failures := {each["kind"]: each["calls"] for each in guarded.status["failures"] if each["counts"]}:
        yield f"the agent counted failures: {failures}; attempts failed with {dict(guarded.errors)}"


def keeps_connections(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from counts_no_failure(guarded, twin)
    if guarded.service.connections > twin.service.connections + 1:
        yield f"opened {guarded.service.connections} connections, against {twin.service.connections}"


def leaves_out_the_queue(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from counts_no_failure(guarded, twin)
    if (seconds := guarded.status["latency"]["p50_us"] / 1e6) > 1:
        yield f"the agent shows a median latency of {seconds:.1f} s"


async def serial_calls(trial: Trial) -> None:
    await trial.serial(20)


async def bursts_after_idleness(trial: Trial, **options: Any) -> None:
    """A retry can meet another dead connection, so a call may need an attempt for each.

    In a burst, that depends on a race. The last call is alone, so it meets them in both trials.
    """
    for _ in range(3):
        await trial.burst(15, delay=0.2, attempts=16, **options)
        await asyncio.sleep(IDLE_LIMIT + 1)
    await trial.serial(1, attempts=16, **options)


async def long_queue(trial: Trial) -> None:
    """The pool carries 20 calls a second, and gets 32. The plain client's last call waits for five seconds."""
    await trial.steady(10, 6, delay=0.2)
    await trial.steady(32, 8, delay=0.2)


async def blocked_queue(trial: Trial, *, gives_up: bool = False, **blockers: Any) -> None:
    """Other calls hold the whole pool for six seconds."""
    await trial.steady(10, 3)
    blocking = trial.burst(POOL, **blockers)
    await asyncio.gather(blocking, _queue_behind(trial, {"timeout": 1, "is_spared": True} if gives_up else {}))
    await trial.serial(10)


async def queue_beside_streams(trial: Trial) -> None:
    """Streams hold all connections but one, which carries half of the calls."""
    await trial.steady(1, 4, delay=0.5)
    await asyncio.gather(trial.burst(POOL - 1, flow=8, type="text/event-stream"), trial.steady(4, 8, delay=0.5))


async def _queue_behind(trial: Trial, options: dict[str, Any]) -> None:
    await asyncio.sleep(0.5)
    await trial.steady(12, 4.5, **options)


async def slow_handshakes(trial: Trial) -> None:
    await trial.burst(6, timeout=8, upload=10)
    await trial.steady(10, 2, timeout=8, upload=10, delay=0.3)


async def rotating_addresses(trial: Trial) -> None:
    """Some load balancers answer with other addresses each time, and the earlier ones keep working."""
    for turn in range(6):
        trial.publish([POD_ADDRESSES[(turn + offset) % len(POD_ADDRESSES)] for offset in range(1 + turn % 2)])
        await trial.steady(10, 0.5, delay=0.15, upload=10)


async def rolling_deploy(trial: Trial) -> None:
    """Each pod in turn leaves the DNS answer, exits between two calls, and comes back."""
    for pod in trial.service.pods:
        trial.publish([address for address in POD_ADDRESSES if address != pod.address])
        await trial.serial(5)
        trial.service.set_fault(pod, Fault.REFUSES)
        await asyncio.sleep(IDLE_LIMIT)
        await trial.serial(5, attempts=2)
        trial.service.set_fault(pod, None)


async def aged_connections(trial: Trial) -> None:
    """`balance` retires a connection after at most 70 s. These requests cannot be sent again."""
    await trial.steady(4, 75, delay=0.6, upload=1000, source="once")


async def redirects(trial: Trial) -> None:
    await trial.serial(4, redirect=302)
    await trial.serial(4, redirect=307, upload=1000)
    await trial.serial(4, redirect=302, to=trial.other_origin)
    await trial.burst(8, redirect=302, delay=0.1)


async def uploads(trial: Trial, **options: Any) -> None:
    await trial.serial(12)
    await trial.serial(2, **options)
    await trial.burst(3, **options)


async def unread_bodies(trial: Trial) -> None:
    await trial.serial(12, read="none")
    await trial.serial(12, read="none", size=MEGABYTE // 4)
    await trial.serial(12, read="never", flow=20)
    await trial.steady(10, 5)


async def cancellations(trial: Trial) -> None:
    """Callers leave before the usual latency, and while a download flows. Their connection may carry other calls."""
    await trial.steady(10, 2, delay=0.6)
    await trial.alternate(20, 2, {"delay": 0.6, "cancel": 200, "is_spared": True}, {"delay": 0.6, "upload": 10})
    await trial.steady(10, 2, flow=5, cancel=1000, is_spared=True)
    await trial.serial(10)


async def retried_calls(trial: Trial, first: str) -> None:
    for _ in range(6):
        await trial.serial(4)
        await trial.serial(1, first=first)


async def calls_after_an_error(trial: Trial) -> None:
    """`balance` retires the connection of the error."""
    for _ in range(3):
        await trial.serial(5)
        await trial.serial(1, first="500", is_spared=True)
    await trial.serial(5)


async def errors_among_calls(trial: Trial) -> None:
    """Their connections are retired beside calls that cannot be sent again."""
    await trial.serial(12)
    await trial.alternate(30, 3, *[{"delay": 0.15, "upload": 1000, "source": "once"}] * 5, {"first": "500", "is_spared": True})


def over_both(case: Case) -> list[Case]:
    http2 = replace(case, name=f"{case.name}/h2", layout=replace(case.layout, is_http2=True))
    return [replace(case, name=f"{case.name}/h1"), http2]


def _case(name: str, script: Callable[[Trial], Awaitable[None]], judge: Judge = counts_no_failure, **client: object) -> Case:
    return Case(name, script, judge, client=client)


def cases() -> Iterator[Case]:
    yield from over_both(_case("serial-calls", serial_calls, keeps_connections, serial=1))
    yield _case("guard-for-each-call", serial_calls, keeps_connections, guard="each")
    methods: dict[str, dict[str, Any]] = {"get": {}, "post": {"upload": 10, "source": "once"}}
    for idle in (Idle.CLOSED, Idle.CLOSED_UNNOTICED, Idle.FORGOTTEN):
        for method, options in methods.items():
            script = partial(bursts_after_idleness, **options)
            yield from over_both(Case(f"idle/{idle.value}/{method}", script, counts_no_failure, Layout(idle=idle)))
    yield _case("queue/long", long_queue, leaves_out_the_queue, pool=POOL)
    yield _case("queue/beside-streams", queue_beside_streams, leaves_out_the_queue, pool=POOL)
    blockers: dict[str, dict[str, Any]] = {
        "another-service": {"service": "another", "delay": 6},
        "streams": {"flow": 6, "type": "text/event-stream"},
        "downloads": {"flow": 6},
    }
    for name, blocker in blockers.items():
        yield _case(f"queue/behind-{name}/waiting", partial(blocked_queue, **blocker), pool=POOL, named=1)
        yield _case(f"queue/behind-{name}/timing-out", partial(blocked_queue, gives_up=True, **blocker), pool=POOL, named=1)
    yield from over_both(Case("slow-handshakes", slow_handshakes, counts_no_failure, Layout(handshake=2.5)))
    yield Case("addresses/rotating/h1", rotating_addresses, counts_no_failure, Layout(requests_per_connection=3))
    yield Case("addresses/rotating/h2", rotating_addresses, counts_no_failure, Layout(is_http2=True))
    yield _case("addresses/rolling-deploy", rolling_deploy, does_no_harm)
    yield from over_both(_case("aged-connections", aged_connections))
    yield from over_both(_case("redirects", redirects))
    yield from over_both(_case("upload/large", partial(uploads, upload=4 * MEGABYTE)))
    yield from over_both(_case("upload/one-shot", partial(uploads, upload=MEGABYTE // 4, source="once")))
    yield from over_both(_case("unread-bodies", unread_bodies))
    yield from over_both(_case("cancellations", cancellations))
    yield from over_both(_case("errors-among-calls", errors_among_calls, does_no_harm))
    yield _case("retries/status", partial(retried_calls, first="503"), does_no_harm, retries="status")
    yield _case("retries/connection", partial(retried_calls, first="reset"), does_no_harm, retries="connection")
    yield _case("later-interceptor/errors", calls_after_an_error, does_no_harm, hook="errors")
    yield _case("later-interceptor/bodies", partial(uploads, upload=5000, source="once"), hook="bodies")
