"""Three hosts share a quota of nginx's, with and without `rate_limit`, through a crash and a partition.

It needs root, nginx, Python's requests and the compiled Node library, and takes five minutes.
"""

import argparse
import ctypes
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from hosts import NAMES, QUOTA, ROOT, Site

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000

# Each with its seconds, and the action that begins it.
PHASES: list[tuple[str, int, Callable[[Site], None]]] = [
    ("no fault", 60, Site.start_callers),
    ("one host is cut off, the first 30 s", 30, lambda site: site.set_partition(1, is_cut_off=True)),
    ("the next 30 s", 30, lambda _: None),
    ("it is back", 30, lambda site: site.set_partition(1, is_cut_off=False)),
    ("one host is killed, the first 30 s", 30, lambda site: site.kill(2)),
    ("the next 30 s", 30, lambda _: None),
    ("one of the two others is cut off", 60, lambda site: site.set_partition(1, is_cut_off=True)),
]


def figures(folder: Path, name: str, began: float, seconds: int) -> str:
    def lines(file: str) -> list[list[str]]:
        rows = (line.split() for line in (folder / file).read_text().splitlines())
        return [row for row in rows if began <= float(row[0]) < began + seconds]

    statuses = [row[2] for row in lines("calls.log") if row[1] == f"/{name}"]
    users = [int(row[1]) for row in lines(f"users-{name}.out")]
    if not statuses or not users:
        sys.exit(f"no figure: a caller has failed; its log is in {folder}")
    used, throttled = statuses.count("200") / (QUOTA * seconds), statuses.count("429") / len(statuses)
    return f"{100 * used:8.0f}{100 * throttled:6.1f}{100 * sum(users) / len(users):6.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 agent/benches/quota", description=__doc__)
    parser.add_argument(
        "--programs",
        type=Path,
        default=ROOT / "target/release",
        metavar="FOLDER",
        help="where breakerd and breakerctl are (default: target/release)",
    )
    programs, folder = parser.parse_args().programs.resolve(), Path(tempfile.mkdtemp(prefix="quota-"))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET):
        sys.exit("cannot create namespaces; run it as root")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    print(f"The logs and the agents' sockets are in {folder}.")
    print("In percent: the quota used, the calls that got a 429, and the users served.")
    print(" " * 36 + "".join(f"{title:>20}" for title in NAMES.values()), flush=True)
    with ExitStack() as cleanup:
        site = Site(folder, programs, cleanup)
        for title, seconds, begin in PHASES:
            begin(site)
            began = time.time()
            time.sleep(seconds)
            print(f"{title:36}" + "".join(figures(folder, name, began, seconds) for name in NAMES), flush=True)


if __name__ == "__main__":
    main()
