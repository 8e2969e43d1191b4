"""Compares HTTP adapters with and without `balance`, over HTTPS and DNS on three hosts. It needs root, and two minutes."""

import argparse
import ctypes
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from hosts import ROOT, InvalidRun, Site
from measurement import CLIENTS, REQWEST, Measurement

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 agent/benches/pods", description=__doc__)
    parser.add_argument("clients", choices=CLIENTS, nargs="+", help="they run side by side, and each needs up to one core")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the requests (default: 1)")
    parser.add_argument(
        "--rate", type=int, choices=range(1, 101), default=5, metavar="N", help="requests a second on each host (default: 5)"
    )
    parser.add_argument(
        "--programs",
        type=Path,
        default=ROOT / "target/release",
        metavar="FOLDER",
        help="where breakerd and breakerctl are (default: target/release)",
    )
    return parser.parse_args()


def isolate() -> None:
    """Gives this process its own network and mounts, so that the machine's stay as they are."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET):
        raise InvalidRun("cannot create namespaces; run it as root")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


def main() -> None:
    arguments, folder = parse_arguments(), Path(tempfile.mkdtemp(prefix="pods-"))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    print(f"Running for two minutes. The logs and the agents' sockets are in {folder}.", flush=True)
    try:
        subprocess.run(["go", "build", "-o", folder, "./pod", "./caller"], cwd=ROOT / "client/go/bench", check=True)
        if any(client.startswith("reqwest") for client in arguments.clients):
            subprocess.run(["cargo", "build", "--release", "--target-dir=target"], cwd=REQWEST, check=True)
        isolate()
        with ExitStack() as cleanup:
            site = Site(folder, arguments.programs.resolve(), cleanup)
            measurement = Measurement(site, arguments.clients, arguments.seed, arguments.rate)
            measurement.run()
            measurement.print_figures()
    except (InvalidRun, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"no figure: {error}")


if __name__ == "__main__":
    main()
