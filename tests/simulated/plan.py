"""The simulations of the gate and of a release, apart from those behind the manual's figures."""

from pathlib import Path

from runs import Result, Run, seeds

REPLICAS = seeds("replicas", 40)
# In the last system, a baseline near the timeout must outlast a ramp that has failed.
GATE = [*seeds("systems", 60), *REPLICAS, *seeds("pods", 32), Run("systems", 9104)]

# A seed that draws repeatable calls also runs without them.
UNREPEATABLE = {run: Run("replicas --set callers.all.repeatable=off", run.seed) for run in REPLICAS}

# Stands for `breaker-sim mutants`. It has one seed, because each survivor is tried again with every seed.
MUTANTS = Run("mutants")

# The last seed of the scenarios that get more than one.
SWEEPS = {
    "swarm": 22,
    "sick-host": 2,
    "liars": 2,
    "one-way": 2,
    "zone-outage": 2,
    "partition": 2,
    "two-hosts": 3,
    "lone-host": 2,
    "instance-errors": 2,
    "failing-bursts": 4,
    "global-outage": 5,
}

# The first seed of these runs twice, and must give the same result.
REPEATED = {
    *SWEEPS,
    "systems",
    "replicas",
    "pods",
    "outage",
    "gossip-dead",
    "rolling-restart",
    "flapping",
    "checks",
    "repeat-stalls",
}

# A run's cost grows with the square of its hosts, so the largest scenarios are scaled down.
HOSTS = {"checks": 20, "slow-callers": 30, "cut-link": 12, "global-outage": 18, "regional-outage": 18}

# Bounds on the cost in the rivals' scenarios: a tenth above the measured one, rounded up.
COSTS = {
    "rivals-blip": 2,
    "rivals-brownout": 31,
    "rivals-busy-errors-40": 25,
    "rivals-cache-hits": 15,
    "rivals-cold": 40,
    "rivals-errors-35": 23,
    "rivals-errors-60": 37,
    "rivals-hang-30": 33,
    "rivals-hang": 60,
    "rivals-lone-blip": 2,
    "rivals-lone-brownout": 31,
    "rivals-long-calls": 24,
    "rivals-mild-overload": 9,
    "rivals-one-caller-blip": 2,
    "rivals-one-host-glitch": 1,
    "rivals-outage": 57,
    "rivals-quota": 38,
    "rivals-slower-after": 14,
}

VARIANTS = [
    Run("usual-errors --hosts 5"),
    Run("host-quota --hosts 10"),
    # With few calls, the last region to probe finds a queue that the others have built, and must not take it for its baseline.
    *seeds("global-outage --hosts 18 --set faults.0.for=15s --set expect.collapse_seconds=2.5", 2),
]


def release() -> list[Run]:
    """Returns the runs of every scenario in the folder, of the other drawn ones, and of the variants."""
    folder = Path("sim/scenarios")
    names = sorted("-".join(path.relative_to(folder).with_suffix("").parts) for path in folder.rglob("*.yaml"))
    return [run for name in [*names, "month", "swarm"] for run in runs_of(name)] + VARIANTS


def runs_of(name: str) -> list[Run]:
    hosts = f" --hosts {HOSTS[name]}" if name in HOSTS else ""
    bound = f" --set expect.cost={COSTS[name]}" if name in COSTS else ""
    return seeds(name + hosts + bound, SWEEPS.get(name, 1))


def follow_ups(results: dict[Run, Result]) -> list[Run]:
    repeating = [run for run, result in results.items() if result.metrics.get("second_attempts") is not None]
    return [UNREPEATABLE[run] for run in repeating if run in UNREPEATABLE]


def is_repeated(run: Run) -> bool:
    return run.seed == 1 and run.scenario in REPEATED
