"""Takes each figure of the manual's table of simulations as a bound on the result of its runs.

A result may differ by a tenth of its figure or by 0.05, and a percentage by two points. The bound
applies in both directions, so that the page stays true. The scenarios' own `expect` cannot hold these bounds: it
judges a single run, ignores the rivals, and also applies to users who change the number of hosts.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median

from runs import Result, Run, seeds

PAGE = Path("agent/docs/benchmarks.md")

# The options of each column.
COLUMNS = {
    "breakerd": "",
    "no protection": " --mode unguarded",
    "per-host breaker": " --mode short-breaker",
    "concurrency limit": " --mode aimd",
}

# The scenario, the seeds and the metric of each row.
ROWS = {
    "unrelated requests served while a database hangs": ("cascade", 5, "unrelated_served"),
    "calls that 20 hosts send into an outage of 20 s": ("outage", 10, "failed_calls"),
    "seconds of traffic lost after that outage": ("outage", 10, "lost_demand_seconds"),
    "the same, if the service restarts with little capacity": ("cold-recovery", 10, "lost_demand_seconds"),
    "an overloaded service's possible goodput": ("brownout", 10, "brownout_goodput"),
}


@dataclass(frozen=True)
class Figure:
    label: str
    number: str
    is_percentage: bool
    metric: str
    runs: list[Run]

    def difference(self, results: dict[Run, Result]) -> str | None:
        values = [value for run in self.runs if (value := results[run].metrics.get(self.metric)) is not None]
        if len(values) < len(self.runs):
            return f"{PAGE}, {self.label}: only {len(values)} of {len(self.runs)} runs measured {self.metric}"
        stated = float(self.number.replace(",", ""))
        # `compare` prints the mean of this metric, and `sweep` the median of the others.
        measured = (mean if self.metric == "unrelated_served" else median)(values) * (100 if self.is_percentage else 1)
        margin = 2 if self.is_percentage else max(stated / 10, 0.05)
        if abs(measured - stated) <= margin:
            return None
        return f"{PAGE}, {self.label}: it says {self.number}, but the runs give {measured:.2f}"


def figures(page: str) -> Iterator[Figure]:
    section = page.partition("\n## Recovery\n")[2].partition("\n## ")[0]
    table = [[cell.strip() for cell in line.split("|")[1:-1]] for line in section.splitlines() if line.startswith("| ")]
    if [row[0] for row in table[1:]] != list(ROWS) or table[0][1:] != list(COLUMNS):
        raise ValueError(f"the table in {PAGE} has other rows or columns than tests/simulated/comparison.py")
    for row, *cells in table[1:]:
        scenario, last_seed, metric = ROWS[row]
        for (column, mode), cell in zip(COLUMNS.items(), cells, strict=True):
            runs = seeds(scenario + mode, last_seed)
            yield Figure(f"{row}, {column}", cell.removesuffix(" %"), cell.endswith("%"), metric, runs)
