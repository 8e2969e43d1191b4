"""The cases of a healthy service in which the pace of calls matters, under the default limits on hangs and overload."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

from judges import counts_no_failure, does_no_harm
from pods import POD_ADDRESSES, Drop, Fault, Layout
from system.healthy import METHODS, bursts_after_idleness
from trial import Case, Trial, over_both

POOL = 4
MEGABYTE = 1 << 20
NOTICED_WITHIN = 1.5  # Seconds, in which a client learns that a connection is closed.


def leaves_out_the_queue(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from counts_no_failure(guarded, twin)
    if (seconds := guarded.status["latency"]["p50_us"] / 1e6) > 1:
        yield f"the agent shows a median latency of {seconds:.1f} s"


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


async def rolling_deploy(trial: Trial) -> None:
    """Each pod in turn leaves the DNS answer, exits between two calls, and comes back."""
    for pod in trial.service.pods:
        trial.publish([address for address in POD_ADDRESSES if address != pod.address])
        await trial.serial(5)
        trial.service.set_fault(pod, Fault.REFUSES)
        await asyncio.sleep(NOTICED_WITHIN)
        await trial.serial(5, attempts=2)
        trial.service.set_fault(pod, None)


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


def cases() -> Iterator[Case]:
    case = partial(Case, judge=counts_no_failure)
    for method, options in METHODS.items():
        script = partial(bursts_after_idleness, drop=Drop.CLOSED, pause=NOTICED_WITHIN, **options)
        yield from over_both(case(f"idle/closed/{method}", script))
    yield Case("queue/long", long_queue, leaves_out_the_queue, client={"pool": POOL})
    yield Case("queue/beside-streams", queue_beside_streams, leaves_out_the_queue, client={"pool": POOL})
    blockers: dict[str, dict[str, Any]] = {
        "another-service": {"service": "another", "delay": 6},
        "streams": {"flow": 6, "type": "text/event-stream"},
        "downloads": {"flow": 6},
    }
    for name, blocker in blockers.items():
        for ending, gives_up in {"waiting": False, "timing-out": True}.items():
            script = partial(blocked_queue, gives_up=gives_up, **blocker)
            yield case(f"queue/behind-{name}/{ending}", script, client={"pool": POOL, "named": 1})
    yield from over_both(case("slow-handshakes", slow_handshakes, layout=Layout(handshake=2.5)))
    yield Case("addresses/rolling-deploy", rolling_deploy, does_no_harm)
    yield from over_both(case("unread-bodies", unread_bodies))
    yield from over_both(case("cancellations", cancellations))
