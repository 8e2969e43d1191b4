"""Runs the cases of one kind, and compares the results with the table in README.md."""

import argparse
import asyncio
import itertools
import logging
import signal
import sys
import tempfile
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import known
import measurement
import system
from adapters import Adapter, adapters
from callers import UnsupportedError
from known import Result
from stage import FIRST_PORT, Stage
from trial import Case, Trial, UnmetError

RUN_TIMEOUT = 1800  # Seconds. It only reports a case that hangs.
START_INTERVAL = 0.25  # Seconds, between the cases that mostly wait. Together, their handshakes would delay each other.
OWN_CALLER_JOBS = 4  # With more, a throttled caller would get far less than its tenth of a core.


@dataclass(frozen=True)
class Kind:
    cases: list[Case]
    jobs: int
    separates: bool  # Whether groups of cases that would delay each other run in turn.


KINDS = {
    "system": Kind(system.cases(), jobs=18, separates=False),
    # With more jobs, two cores delay the server and the handshakes so much that healthy pods are slow.
    "measurement": Kind(measurement.cases(), jobs=9, separates=True),
}


@dataclass(frozen=True)
class Run:
    case: Case
    adapter: Adapter
    mode: str
    port: int  # The twin has the next.

    def __str__(self) -> str:
        return f"{self.case.name}, {self.adapter.name}, {self.mode}"


def plan(arguments: argparse.Namespace, available: list[Adapter]) -> list[Run]:
    """With `--all`, a case that does not need `balance` also runs without it."""
    if arguments.adapters:
        chosen = [each for each in available if known.matches(each.name, arguments.adapters.split(","))]
    else:
        chosen = [each for each in available if arguments.all or not each.is_extra]
    ports = itertools.count(FIRST_PORT, 2)
    return [
        Run(case, adapter, mode, next(ports))
        for case in KINDS[arguments.kind].cases
        if known.matches(case.name, arguments.cases) and (arguments.all or not case.is_extra)
        for adapter in chosen
        for mode in (["balanced", "guarded"] if arguments.all and not case.needs_balance else ["balanced"])
    ]


async def compare(stage: Stage, run: Run) -> tuple[Result, str]:
    """Returns the result, with the figures of both trials and what is wrong."""
    case, twins = run.case, list[Trial]()

    async def play(mode: str) -> Trial:
        async with stage.trial(case, run.adapter, mode, run.port + (mode == "plain")) as trial:
            twins.append(trial)
            await case.script(trial)
        if mode != "plain" and case.needs_balance:
            for each in twins:
                each.is_over = True
        return trial

    trials = [asyncio.create_task(play(mode)) for mode in ([run.mode, "plain"] if case.has_twin else [run.mode])]
    try:
        played = await asyncio.wait_for(asyncio.gather(*trials), RUN_TIMEOUT)
    except UnsupportedError:
        await asyncio.wait(trials)
        return Result.CANNOT_RUN, ""
    except UnmetError as error:
        return Result.FAILS, str(error)
    except TimeoutError:
        raise TimeoutError(
            *(f"{'plain' if each.is_plain else run.mode}: {each.lost()[-3:]}" for each in twins if each.lost())
        ) from None
    faults = list(case.judge(played[0], played[-1]))
    figures = "lost " + ", plain ".join(f"{len(each.lost())} of {len(each.calls)}" for each in played)
    return Result.FAILS if faults else Result.PASSES, "; ".join([figures, *faults])


async def run_all(stage: Stage, runs: list[Run], rows: list[known.Row], jobs: int, *, separates: bool) -> list[str]:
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

    if separates:
        # Beside the other cases, the server's handshakes are often late, and an adapter then sends its test to another pod.
        await asyncio.gather(*(check(run) for run in runs if run.case.mostly_waits))
        await asyncio.gather(*(check(run) for run in runs if not (run.case.mostly_waits or run.case.has_own_caller)))
        room = asyncio.Semaphore(min(jobs, OWN_CALLER_JOBS))
        await asyncio.gather(*(check(run) for run in runs if run.case.has_own_caller))
    else:
        await asyncio.gather(*map(check, runs))
    print(", ".join(f"{result.value}: {results[result]}" for result in Result))
    return differences


async def main(arguments: argparse.Namespace) -> list[str]:
    available = adapters(arguments.built)
    page = Path(__file__).with_name("README.md").read_text()
    rows = known.parse(
        page, [case.name for kind in KINDS.values() for case in kind.cases], [adapter.name for adapter in available]
    )
    if not (runs := plan(arguments, available)):
        return ["no case and adapter have these names"]
    async with AsyncExitStack() as cleanup:
        stage = Stage(Path(cleanup.enter_context(tempfile.TemporaryDirectory())), arguments.programs, cleanup)
        await stage.start({run.port: run.case.policy for run in runs})
        kind = KINDS[arguments.kind]
        return await run_all(stage, runs, rows, arguments.jobs or kind.jobs, separates=kind.separates)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="tests/run adapters --", description=__doc__)
    parser.add_argument("kind", choices=KINDS, help="measurements need an otherwise idle machine")
    parser.add_argument("cases", nargs="*", default=["*"], help="patterns such as 'idle/*'")
    parser.add_argument(
        "--all", action="store_true", help="adds further variants of cases and clients, and runs without balance"
    )
    parser.add_argument("--adapters", help="comma-separated patterns such as 'okhttp-*,go'")
    parser.add_argument("--jobs", type=int, help="the cases that run at once; thrice as many of those that mostly wait")
    parser.add_argument("--built", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--programs", type=Path, required=True, help=argparse.SUPPRESS)
    # It warns of each write to a connection that a case has cut.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Otherwise the agent would outlive the suite.
    sys.exit("\n".join(sorted(asyncio.run(main(parser.parse_intermixed_args())))) or None)
