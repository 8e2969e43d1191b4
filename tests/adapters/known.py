"""Compares results with the table of cases that an adapter cannot run or pass."""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from fnmatch import fnmatchcase


class Result(Enum):
    PASSES = "passes"
    FAILS = "fails"
    CANNOT_RUN = "cannot run"


@dataclass(frozen=True)
class Row:
    cases: list[str]
    adapters: list[str]
    result: Result
    reason: str

    def covers(self, case: str, adapter: str) -> bool:
        return matches(case, self.cases) and matches(adapter, self.adapters)


def matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def parse(page: str, cases: list[str], adapters: list[str]) -> list[Row]:
    """Reads the page's table, whose rows begin with a pattern in backticks."""
    rows = []
    for line in page.splitlines():
        if line.startswith("| `"):
            cells = [cell.strip() for cell in line.strip("|").split("|")]
            if len(cells) != 4 or cells[2] not in ("fails", "cannot run") or not cells[3]:
                raise ValueError(f"expected cases, adapters, `fails` or `cannot run`, and a reason: {line}")
            rows.append(Row(_patterns(cells[0], cases), _patterns(cells[1], adapters), Result(cells[2]), cells[3]))
    return rows


def _patterns(cell: str, names: list[str]) -> list[str]:
    patterns = [pattern.strip("` ") for pattern in cell.split(",")]
    if unused := [pattern for pattern in patterns if not any(fnmatchcase(name, pattern) for name in names)]:
        raise ValueError(f"nothing is named {unused[0]}")
    return patterns


def differences(rows: list[Row], case: str, adapter: str, result: Result) -> Iterator[str]:
    """The first row that covers the pair decides."""
    listed = next((row.result for row in rows if row.covers(case, adapter)), Result.PASSES)
    if listed is not result:
        yield f"{result.value}, " + ("and is not listed" if listed is Result.PASSES else f"but is listed as `{listed.value}`")
