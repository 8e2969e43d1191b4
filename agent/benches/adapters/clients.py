"""The HTTP clients, and how their callers are built.

A caller's arguments are the client, the mode (`plain`, `guarded` or `balance`) and a URL. Each line of its input has a number
of requests, and the pause after each in milliseconds. It sends them one at a time, reads their bodies, and prints an empty
line. It exits if a request fails.
"""

import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


@dataclass(frozen=True)
class Client:
    build: Callable[[Path], list[str]]  # Takes a folder for its products, and returns the caller's command.
    warm_up: int  # Requests before the first round. A JIT compiler needs many.
    batch: int  # Requests in a round. A short round keeps the machine's speed the same for all modes.


def _python(_folder: Path) -> list[str]:
    return [sys.executable, str(ROOT / "agent/benches/adapters/loop.py")]


def _node(_folder: Path) -> list[str]:
    _run("client/node", "npm", "run", "--silent", "build")
    return ["node", str(ROOT / "client/node/bench/loop.mjs")]


def _go(folder: Path) -> list[str]:
    _run("client/go/bench", "go", "build", "-o", str(folder), "./loop")
    return [str(folder / "loop")]


def _java(_folder: Path) -> list[str]:
    goals = ["compile", "dependency:build-classpath", "-Dmdep.outputFile=target/classpath"]
    _run("client/java", "mvn", "--batch-mode", "--quiet", "-Pbench", "--projects=bench", "--also-make", *goals)
    target = ROOT / "client/java/bench/target"
    return ["java", "-cp", f"{target / 'classes'}:{(target / 'classpath').read_text()}", "breakerd.bench.Loop"]


def _rust(_folder: Path) -> list[str]:
    _run("agent/benches/reqwest", "cargo", "build", "--quiet", "--release", "--target-dir=target")
    return [str(ROOT / "agent/benches/reqwest/target/release/loop")]


def _run(folder: str, *command: str) -> None:
    subprocess.run(command, cwd=ROOT / folder, stdout=sys.stderr, check=True)


CLIENTS = {
    "requests": Client(_python, warm_up=500, batch=400),
    "httpx": Client(_python, warm_up=500, batch=400),
    "aiohttp": Client(_python, warm_up=1_000, batch=1_500),
    "fetch": Client(_node, warm_up=12_000, batch=1_000),
    "axios": Client(_node, warm_up=12_000, batch=1_000),
    "go": Client(_go, warm_up=2_000, batch=6_000),
    "okhttp": Client(_java, warm_up=60_000, batch=5_000),
    "apache": Client(_java, warm_up=60_000, batch=5_000),
    "reqwest": Client(_rust, warm_up=2_000, batch=6_000),
}
