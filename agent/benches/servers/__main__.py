"""Compares breakerd with no guard and with pybreaker, on gunicorn and PostgreSQL. It takes about three minutes."""

import argparse
import asyncio
import json
import shutil
import signal
import subprocess
import sys
from contextlib import closing
from dataclasses import asdict
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

from load import DEADLINE
from stack import HERE, REPOSITORY, InvalidRun, Stack
from troubles import AFTER, TROUBLES, Score, Trouble, measure


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 agent/benches/servers", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the requests (default: 1)")
    parser.add_argument("--format", choices=["text", "json"], default="text", help="the output format (default: text)")
    parser.add_argument("--only", choices=TROUBLES, help="run one trouble")
    parser.add_argument(
        "--programs",
        type=Path,
        default=REPOSITORY / "target/release",
        metavar="FOLDER",
        help="where breakerd and breakerctl are (default: target/release)",
    )
    return parser.parse_args()


def check_requirements(programs: Path) -> Path:
    """Returns the folder of PostgreSQL's programs, or exits with a list of all that is missing."""
    missing = []
    if names := [name for name in ("breakerd", "breakerctl") if not shutil.which(programs / name)]:
        missing.append(f"{', '.join(names)} in {programs}: run `cargo build --release`, or pass --programs")
    if names := [name for name in ("gunicorn", "psycopg", "psycopg_pool", "pybreaker") if not find_spec(name)]:
        missing.append(f"{', '.join(names)}: run `pip install -r {HERE / 'requirements.txt'}` in a virtual environment")
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default="")
    if not initdb:
        missing.append("PostgreSQL: run `sudo apt install postgresql`, or add the folder of initdb to PATH")
    if missing:
        sys.exit("\n".join(f"missing {item}" for item in missing))
    return Path(initdb).resolve().parent


def print_table(trouble: Trouble, scores: dict[str, Score]) -> None:
    print(f"\n{trouble.title} ({trouble.seconds} s, and {AFTER} s after it)")
    print(f"{'':11}  requests  correct within {DEADLINE} s  calls into the failure")
    for guard, score in scores.items():
        calls = "-" if score.failing_calls is None else score.failing_calls
        print(f"  {guard:9}{score.requests:10}{score.answered_percent:18.1f} %{calls:>24}")
    print(flush=True)


def main() -> int:
    arguments = parse_arguments()
    programs = arguments.programs.resolve()
    postgres = check_requirements(programs)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    status = 0
    results: dict[str, object] = {}
    for name in [arguments.only] if arguments.only else TROUBLES:
        try:
            with (
                TemporaryDirectory(prefix="breakerd-bench-") as folder,
                closing(Stack(Path(folder), programs, postgres)) as stack,
            ):
                scores = asyncio.run(measure(TROUBLES[name], stack, arguments.seed))
        except (InvalidRun, OSError, subprocess.CalledProcessError) as error:
            print(f"{TROUBLES[name].title}: no figure: {error}", file=sys.stderr)
            results[name], status = {"error": str(error)}, 1
            continue
        results[name] = {guard: asdict(score) for guard, score in scores.items()}
        if arguments.format == "text":
            print_table(TROUBLES[name], scores)
    if arguments.format == "json":
        print(json.dumps({"seed": arguments.seed, "troubles": results}, indent=2))
    return status


if __name__ == "__main__":
    sys.exit(main())
