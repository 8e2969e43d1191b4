"""Measures the CPU time of an HTTP request: with the plain client, guarded, and with `balance`."""

import argparse
import json
import signal
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory

from clients import CLIENTS, ROOT
from measurement import PACE, Cost, measure
from stack import InvalidRun, Stack


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 agent/benches/adapters", description=__doc__)
    parser.add_argument("clients", nargs="*", metavar="CLIENT", help=f"any of {', '.join(CLIENTS)} (default: all)")
    parser.add_argument("--format", choices=["text", "json"], default="text", help="the output format (default: text)")
    parser.add_argument(
        "--programs",
        type=Path,
        default=ROOT / "target/release",
        metavar="FOLDER",
        help="where breakerd and breakerctl are (default: target/release)",
    )
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.clients if name not in CLIENTS]:
        parser.error(f"unknown client {unknown[0]!r}; choose from {', '.join(CLIENTS)}")
    if not all((arguments.programs / name).is_file() for name in ("breakerd", "breakerctl")):
        parser.error(f"{arguments.programs} lacks breakerd or breakerctl: run `cargo build --release`, or pass --programs")
    return arguments


def show_progress(step: str) -> None:
    """A terminal shows the latest step, and a log all of them."""
    if sys.stderr.isatty():
        print(f"\r\x1b[K{step}", end="", file=sys.stderr, flush=True)
    elif step:
        print(step, file=sys.stderr)


def measure_client(name: str, programs: Path, title: str) -> dict[str, Cost]:
    with TemporaryDirectory(prefix="breakerd-bench-") as folder, ExitStack() as cleanup:
        cleanup.callback(show_progress, "")
        show_progress(f"{title}: building")
        command = CLIENTS[name].build(Path(folder))
        stack = Stack(Path(folder), programs, cleanup)
        return measure(stack, [*command, name], CLIENTS[name], lambda step: show_progress(f"{title}: {step}"))


def print_table(results: dict[str, dict[str, Cost]]) -> None:
    print(f"{'CPU time':10}{'without a pause':>32}{f'{PACE} requests a second':>32}")
    print(f"{'':10}" + f"{'plain':>14}{'guarded':>9}{'balance':>9}" * 2)
    for name, costs in results.items():
        cells = (f"{cost.plain_us:11.0f} µs{cost.guarded_ratio:8.2f}x{cost.balance_ratio:8.2f}x" for cost in costs.values())
        print(f"{name:10}" + "".join(cells))


def main() -> int:
    arguments = parse_arguments()
    for stop in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(stop, lambda received, _: sys.exit(128 + received))
    names, results = list(dict.fromkeys(arguments.clients or CLIENTS)), {}
    for number, name in enumerate(names, 1):
        try:
            results[name] = measure_client(name, arguments.programs.resolve(), f"{name} ({number} of {len(names)})")
        except (InvalidRun, OSError, subprocess.CalledProcessError) as error:
            print(f"no figure for {name}: {error}", file=sys.stderr)
    if arguments.format == "json":
        print(json.dumps(results, default=asdict, indent=2))
    elif results:
        print_table(results)
    return int(len(results) < len(names))


if __name__ == "__main__":
    sys.exit(main())
