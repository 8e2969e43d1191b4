"""Runs the simulations that tests/run selects, and judges their results."""

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import comparison
import known
import plan
from runs import Result, Run, hunt_mutants, simulate

KNOWN_FAILURES = Path("tests/simulated/known-failures.txt")


def run_all(program: str, runs: list[Run]) -> dict[Run, Result]:
    def run_one(number: int, run: Run) -> tuple[Run, Result]:
        started = time.monotonic()
        result = hunt_mutants(program, run.seed) if run == plan.MUTANTS else simulate(program, run, plan.is_repeated(run))
        verdict = " ".join(result.failures) or "ok"
        sys.stdout.write(f"[{number}/{len(runs)}] {run}: {verdict} ({time.monotonic() - started:.1f} s)\n")
        return run, result

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        return dict(pool.map(run_one, range(1, len(runs) + 1), runs))


def main() -> str | None:
    """Returns the problems, if there are any."""
    parser = argparse.ArgumentParser(prog="tests/run simulations --", usage="%(prog)s [SCENARIO]")
    parser.add_argument("program", help=argparse.SUPPRESS)
    parser.add_argument("selection", nargs="?", default="all", help="a tier or a scenario; by default, all runs")
    options = parser.parse_args()

    figures = list(comparison.figures(comparison.PAGE.read_text(encoding="utf-8")))
    release = [run for figure in figures for run in figure.runs] + plan.release()
    tiers = {"gate": plan.GATE, "release": release, "all": [*plan.GATE, *release, plan.MUTANTS]}
    selected = tiers.get(options.selection) or [run for run in tiers["all"] if run.scenario == options.selection]
    if not selected:
        parser.error(f"{options.selection} is neither a tier nor a scenario")
    try:
        listed = known.parse(KNOWN_FAILURES.read_text(encoding="utf-8-sig"), [*tiers["all"], *plan.UNREPEATABLE.values()])
    except ValueError as error:
        return f"{KNOWN_FAILURES}: {error}"

    results = run_all(options.program, list(dict.fromkeys(selected)))
    results |= run_all(options.program, plan.follow_ups(results))
    measured = [figure for figure in figures if all(run in results for run in figure.runs)]
    problems = [*known.differences(results, listed), *filter(None, (figure.difference(results) for figure in measured))]
    print(f"== {len(results)} runs, {len(listed.keys() & results)} with known failures; {len(measured)} figures of the manual")
    advice = f"Repeat a run with `breaker-sim run RUN --fabric memory`. {KNOWN_FAILURES} lists the known failures."
    return "\n".join([*problems, advice]) if problems else None


if __name__ == "__main__":
    sys.exit(main())
