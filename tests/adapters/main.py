"""Runs the cases, each beside the plain client, and compares the results with the table in README.md."""

import argparse
import asyncio
import itertools
import logging
import sys
import tempfile
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import broken
import busy
import healthy
import known
import sick
import streams
from adapters import Adapter, adapters
from callers import UnsupportedError
from known import Result
from stage import Stage
from trial import Case, Trial

CASES = [*healthy.cases(), *sick.cases(), *streams.cases(), *broken.cases(), *busy.cases()]
RUN_TIMEOUT = 180  # Seconds, twice the longest case.
START_INTERVAL = 0.25  # Seconds, between the cases that mostly wait. Together, their handshakes would delay each other.

JOBS = 9  # With more, two cores delay the server and the handshakes so much that healthy pods are slow.
OWN_CALLER_JOBS = 4  # With more, a throttled caller would get far less than its tenth of a core.
# The gate has each adapter once, and each kind of case and each value of the sick cases' dimensions.
GATE_ADAPTERS = ["requests", "httpx-async", "aiohttp", "fetch", "agent", "go", "okhttp-4", "apache-5.2", "reqwest"]
GATE_CASES = [
    *("idle/forgotten/post/*", "idle/closed-unnoticed/get/h1", "queue/long", "queue/behind-another-service/timing-out"),
    *("slow-handshakes/h1", "addresses/rotating/h1", "redirects/h1", "upload/one-shot/*", "unread-bodies/h1"),
    *("cancellations/h2", "errors-among-calls/*", "forced-open/h1", "retries/*", "later-interceptor/*", "guard-for-each-call"),
    *("sick-pod/500/one-address/serial/h1", "sick-pod/429/four-addresses/serial/h2"),
    *("sick-pod/hangs/four-addresses/overlapping/h2", "sick-pod/refuses/four-addresses/serial/h1"),
    *("sick-pod/silent/four-addresses/serial/h1", "hang-behind-a-small-pool/beside-*", "resets-under-load/one-shot/h1"),
    *("streams/slow-first-data/with-workers", "sick-streams/before-data/h1", "sick-streams/error-event/h1"),
    *("broken-pod/repaired/*/h1", "broken-pod/removed", "short-of-cpu/*"),
]


@dataclass(frozen=True)
class Run:
    case: Case
    adapter: Adapter
    mode: str

    def __str__(self) -> str:
        return f"{self.case.name}, {self.adapter.name}, {self.mode}"


def plan(arguments: argparse.Namespace, available: list[Adapter]) -> list[Run]:
    """Outside the gate, a case that does not need `balance` also runs without it."""
    is_gate = arguments.cases == ["gate"]
    names = arguments.adapters.split(",") if arguments.adapters else GATE_ADAPTERS if is_gate else ["*"]
    runs = []
    for case in CASES:
        for adapter in available:
            modes = ["balanced"] if is_gate or case.needs_balance else ["balanced", "guarded"]
            if known.matches(case.name, GATE_CASES if is_gate else arguments.cases) and known.matches(adapter.name, names):
                runs += [Run(case, adapter, mode) for mode in modes]
    return runs


async def compare(stage: Stage, run: Run) -> tuple[Result, str]:
    """Returns the result, with the figures of both trials and what is wrong."""
    case, twins = run.case, list[Trial]()

    async def play(mode: str) -> Trial:
        async with stage.trial(case, run.adapter, mode) as trial:
            twins.append(trial)
            await case.script(trial)
        if mode != "plain" and case.needs_balance:
            for each in twins:
                each.is_over = True
        return trial

    trials = [asyncio.create_task(play(mode)) for mode in ([run.mode] if case.mostly_waits else [run.mode, "plain"])]
    try:
        played = await asyncio.wait_for(asyncio.gather(*trials), RUN_TIMEOUT)
    except UnsupportedError:
        await asyncio.wait(trials)
        return Result.CANNOT_RUN, ""
    except TimeoutError:
        raise TimeoutError(
            *(f"{'plain' if each.is_plain else run.mode}: {each.lost()[-3:]}" for each in twins if each.lost())
        ) from None
    faults = list(case.judge(played[0], played[-1]))
    figures = "lost " + ", plain ".join(f"{len(each.lost())} of {len(each.calls)}" for each in played)
    return Result.FAILS if faults else Result.PASSES, "; ".join([figures, *faults])


async def run_all(stage: Stage, runs: list[Run], rows: list[known.Row], jobs: int) -> list[str]:
    """Returns the differences from the table."""
    room, results, differences = asyncio.Semaphore(jobs), Counter[Result](), list[str]()

    # The trials of an adapter share its caller, and would delay each other.
    names = {run.adapter.name for run in runs}
    room_in_caller = {name: asyncio.Semaphore(max(2, jobs // len(names))) for name in names}
    room_to_wait, start_delays = asyncio.Semaphore(3 * jobs), itertools.count(0, START_INTERVAL)

    async def check(run: Run) -> None:
        if run.case.mostly_waits:
            await asyncio.sleep(next(start_delays))
        async with AsyncExitStack() as places:
            for each in [room_to_wait] if run.case.mostly_waits else [room_in_caller[run.adapter.name], room]:
                await places.enter_async_context(each)
            try:
                result, details = await compare(stage, run)
            except Exception as error:
                differences.append(f"{run}: did not finish: {error!r}")
                return
        results[result] += 1
        print(f"[{results.total()}/{len(runs)}] {run}: {result.value}{details and ': '}{details}", flush=True)
        differences.extend(
            f"{run}: {each}: {details}" for each in known.differences(rows, run.case.name, run.adapter.name, result)
        )

    # Beside the other cases, the server's handshakes are often late, and an adapter then sends its test to another pod.
    await asyncio.gather(*(check(run) for run in runs if run.case.mostly_waits))
    await asyncio.gather(*(check(run) for run in runs if not (run.case.mostly_waits or run.case.has_own_caller)))
    room = asyncio.Semaphore(min(jobs, OWN_CALLER_JOBS))
    await asyncio.gather(*(check(run) for run in runs if run.case.has_own_caller))
    print(", ".join(f"{result.value}: {results[result]}" for result in Result))
    return differences


async def main(arguments: argparse.Namespace) -> list[str]:
    available = adapters(arguments.built)
    page = Path(__file__).with_name("README.md").read_text()
    rows = known.parse(page, [case.name for case in CASES], [adapter.name for adapter in available])
    if not (runs := plan(arguments, available)):
        return ["no case and adapter have these names"]
    async with AsyncExitStack() as cleanup:
        stage = Stage(Path(cleanup.enter_context(tempfile.TemporaryDirectory())), arguments.programs, cleanup)
        await stage.start()
        return await run_all(stage, runs, rows, arguments.jobs)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="tests/http-adapters", description=__doc__)
    parser.add_argument("cases", nargs="*", default=["*"], help="patterns such as 'idle/*', or gate")
    parser.add_argument("--adapters", help="comma-separated patterns such as 'okhttp-*,go'")
    parser.add_argument(
        "--jobs", type=int, default=JOBS, help="the cases that run at once; thrice as many of those that mostly wait"
    )
    parser.add_argument("--built", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--programs", type=Path, required=True, help=argparse.SUPPRESS)
    # It warns of each write to a connection that a case has cut.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    sys.exit("\n".join(sorted(asyncio.run(main(parser.parse_args())))) or None)
