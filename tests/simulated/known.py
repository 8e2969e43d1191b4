"""Compares the failures of runs with the list of known ones."""

from collections.abc import Iterable, Iterator

from runs import Result, Run


def parse(text: str, planned: Iterable[Run]) -> dict[Run, set[str]]:
    """Returns the checks that each listed run is known to fail."""
    unlisted = {str(run): run for run in planned}
    known = {}
    for number, line in enumerate(text.splitlines(), 1):
        entry = " ".join(line.partition("#")[0].split())
        if not entry:
            continue
        name, _, checks = (part.strip() for part in entry.rpartition(":"))
        if not name or not checks:
            raise ValueError(f"line {number}: expected RUN: CHECKS, such as `systems --seed 3: T5`")
        if name not in unlisted:
            raise ValueError(f"line {number}: no tier runs `{name}`, or it is listed twice")
        known[unlisted.pop(name)] = set(checks.split())
    return known


def differences(results: dict[Run, Result], known: dict[Run, set[str]]) -> Iterator[str]:
    for run, result in results.items():
        listed = known.get(run, set())
        for check in sorted(result.failures.keys() - listed):
            yield f"{run}: {check} fails, and is not a known failure: {result.failures[check]}"
        for check in sorted(listed - result.failures.keys()):
            yield f"{run}: {check} no longer fails; remove it from the known failures"
