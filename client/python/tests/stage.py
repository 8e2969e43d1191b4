"""Test fixtures: a real agent for each test, and clients that are closed with it.

    cd client/python && BREAKERD=../../target/debug/breakerd python3 -m unittest discover -t . tests

`breakerctl` must be in the same directory; tests query the agent with it, as a user would. Tests wait for conditions
with a deadline, never for a fixed time.
"""

import json
import logging
import os
import shutil
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import breakerd
from breakerd.link import session

# Log output is tested in separate processes.
logging.getLogger("breakerd").addHandler(logging.NullHandler())

ROOT = Path(__file__).resolve().parent.parent  # Of the package.
PROGRAM = Path(os.environ.get("BREAKERD", "breakerd")).absolute()
PATIENCE = 20.0  # Many times what anything here takes on a busy machine.
DEADLINE = 5.0  # The default of 5 ms is too short for a machine that is busy with tests.
SLACK = 1.0  # What a busy machine may add to a deadline.


def wait_for[T](what: str, look: Callable[[], T | None]) -> T:
    """Waits until `look` finds something."""
    until = time.monotonic() + PATIENCE
    while time.monotonic() < until:
        if found := look():
            return found
        time.sleep(0.002)
    raise AssertionError(f"waited in vain: {what}")


class Agent:
    """A breakerd in a directory of its own."""

    def __init__(self, policy: str = "", *, config: str = "") -> None:
        """Adds the keys of `policy` to a configuration for tests, unless `config` replaces it."""
        self.folder = Path(tempfile.mkdtemp(prefix="brk-py-"))
        self.socket = self.folder / "a.sock"
        # A window that holds whatever a test does, on however busy a machine.
        config = config or "drills: on\ncircuit_breaker: {backoff: {jitter: none}, sliding_window: {size: 10m}, " + policy + "}"
        (self.folder / "config.yaml").write_text(config)
        self.start()

    def start(self) -> None:
        """Starts it, and waits until it is ready."""
        command: list[str | Path] = [
            PROGRAM,
            "--config",
            self.folder / "config.yaml",
            "--socket",
            self.socket,
            "--gossip-listen",
            "off",
        ]
        with (self.folder / "log").open("w") as log:
            self.process = subprocess.Popen(command, stderr=log, stdin=subprocess.DEVNULL)
        wait_for("the agent to be ready", lambda: "ready" in (self.folder / "log").read_text())

    def kill(self) -> None:
        """Ends it as a crash would."""
        self.process.kill()
        self.process.wait()

    def remove(self) -> None:
        """Kills the agent and deletes its directory."""
        self.kill()
        shutil.rmtree(self.folder)

    def ask(self, *words: str) -> dict[str, Any]:
        """Returns breakerctl's JSON output, or an empty dict if it fails."""
        ctl: list[str | Path] = [
            PROGRAM.with_name("breakerctl"),
            "--socket",
            self.socket,
            "--deadline",
            "10s",
            "--format",
            "json",
        ]
        ended = subprocess.run([*ctl, *words], capture_output=True, text=True, check=False)
        answer: dict[str, Any] = json.loads(ended.stdout) if ended.returncode == 0 else {}
        return answer

    def service(self, path: str) -> dict[str, Any]:
        """Returns the status of a service."""
        services = self.ask("status", path).get("services")
        return services[0] if services else {"state": "unknown", "window": {"total": 0}, "granted": 0, "rejected": 0}

    def counted(self, path: str, calls: int) -> dict[str, Any]:
        """Returns the status of a service once its window holds at least `calls` calls."""
        wait_for(f"{calls} outcomes", lambda: self.service(path)["window"]["total"] >= calls)
        return self.service(path)


class Stage(unittest.TestCase):
    """A test with agents and clients, which end with it."""

    def agent(self, policy: str = "") -> Agent:
        """A new agent with this policy."""
        agent = Agent(policy)
        self.addCleanup(agent.remove)
        return agent

    def client(self, agent: Agent, deadline: float = DEADLINE) -> breakerd.Client:
        """A new client."""
        client = breakerd.Client(agent.socket, deadline)
        self.addCleanup(client.close)
        return client

    def asking_client(self, agent: Agent) -> breakerd.Client:
        """A client that cannot read the page, and so asks the agent for every call."""
        patch = mock.patch.object(session, "open_page", os.close)
        patch.start()
        self.addCleanup(patch.stop)
        return self.client(agent)

    def by_page(self, service: breakerd.Service) -> int:
        """Makes calls until the page decides them, and returns how many it made."""
        calls = 0
        while service.placed is None:
            service.acquire().success()
            calls += 1
            self.assertLess(calls, 1000)
        return calls
