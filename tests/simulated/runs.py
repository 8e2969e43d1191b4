"""Starts one simulation, and names the checks that it fails."""

import json
import re
import subprocess
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Run:
    # The scenario and its options, as `breaker-sim run` takes them.
    arguments: str
    seed: int = 1

    @property
    def scenario(self) -> str:
        return self.arguments.split()[0]

    def __str__(self) -> str:
        return f"{self.arguments} --seed {self.seed}"


@dataclass(frozen=True)
class Result:
    # The description of each failure, by the name of its invariant or metric.
    failures: dict[str, str]
    metrics: dict[str, float | None] = field(default_factory=dict)


def seeds(arguments: str, last: int) -> list[Run]:
    """Returns the runs from seed 1 on. There is no way to leave a seed out."""
    return [Run(arguments, seed) for seed in range(1, last + 1)]


def simulate(program: str, run: Run, is_repeated: bool) -> Result:
    command = [program, "run", *str(run).split(), "--fabric", "memory", "--format", "json"]
    ended = subprocess.run(command, capture_output=True, text=True)
    if not ended.stdout:
        return Result({"crash": f"exit status {ended.returncode}: {ended.stderr[-2000:]}"})
    outcome = json.loads(ended.stdout)
    failures = {check["name"]: check["first_violation"] for check in outcome["invariants"] if not check["held"]}
    failures |= {text.split()[0]: text for text in outcome["unexpected"]}
    idle = [fault["fault"] for fault in outcome["faults"] if not (fault["bit"] or fault.get("is_avoidable"))]
    if outcome["mode"] == "gossip" and idle:
        failures["no_effect"] = "; ".join(idle)
    if ended.returncode and not failures:
        failures["exit_status"] = ended.stderr[-2000:]
    twin = outcome.get("twin")
    if twin and twin["with_breakerd"]["requests"] != twin["without_breakerd"]["requests"]:
        failures["same_requests"] = str(twin)
    if is_repeated and subprocess.run(command, capture_output=True, text=True).stdout != ended.stdout:
        failures["determinism"] = "a second run has another result"
    return Result(failures, outcome["metrics"] | ({"points_behind": -twin["difference_points"]} if twin else {}))


def hunt_mutants(program: str, seed: int) -> Result:
    """Switches off each protection of the agent. One whose absence goes unnoticed is a failure."""
    ended = subprocess.run([program, "mutants", "--seeds", f"{seed}..{seed}"], stdout=subprocess.PIPE, text=True)
    failures = dict(re.findall(r"^(\w+) .* (SURVIVED|UNCLEAR)$", ended.stdout, re.MULTILINE))
    if ended.returncode and not failures:
        failures["exit_status"] = str(ended.returncode)
    return Result(failures)
