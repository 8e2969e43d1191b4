"""Compares the failures of runs with the list of known ones."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from runs import Result, Run

FAILURE = re.compile(r"(\w+) (\w+) (<=|>=) (\d+(?:\.\d+)?)")


@dataclass(frozen=True)
class Bound:
    """How large a known failure may be."""

    metric: str
    relation: str
    limit: float

    def holds(self, value: float | None) -> bool:
        return value is not None and (value <= self.limit if self.relation == "<=" else value >= self.limit)

    def __str__(self) -> str:
        return f"{self.metric} {self.relation} {self.limit:g}"


# The checks that each run is known to fail.
Known = dict[Run, dict[str, Bound]]


def parse(text: str, planned: Iterable[Run]) -> Known:
    unlisted = {str(run): run for run in planned}
    known: Known = {}
    for number, line in enumerate(text.splitlines(), 1):
        entry = " ".join(line.partition("#")[0].split())
        if not entry:
            continue
        name, _, failures = (part.strip() for part in entry.rpartition(":"))
        if name not in unlisted:
            raise ValueError(f"line {number}: no tier runs `{name}`, or it is listed twice")
        run = unlisted.pop(name)
        known[run] = {}
        for failure in failures.split(","):
            parts = FAILURE.fullmatch(failure.strip())
            if not parts or parts[1] in known[run]:
                raise ValueError(f"line {number}: expected each check once with its bound, such as `T5 points_behind <= 2.5`")
            known[run][parts[1]] = Bound(parts[2], parts[3], float(parts[4]))
    return known


def differences(results: dict[Run, Result], known: Known) -> Iterator[str]:
    for run, result in results.items():
        listed = known.get(run, {})
        for check in sorted(result.failures.keys() - listed):
            yield f"{run}: {check} fails, and is not a known failure: {result.failures[check]}"
        for check, bound in listed.items():
            if check not in result.failures:
                yield f"{run}: {check} no longer fails; remove it from the known failures"
            elif not bound.holds(value := result.metrics.get(bound.metric)):
                yield f"{run}: {check} is known to fail with {bound}, but the run gives {value}"
