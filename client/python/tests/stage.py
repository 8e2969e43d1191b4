"""Test fixtures: a real agent for each test, and clients that are closed with it.

    cd client/python && BREAKERD=../../target/debug/breakerd python3 -m pytest -n 4 tests/logic tests/system

`breakerctl` must be in the same directory; tests query the agent with it, as a user would. Tests wait for conditions
with a deadline, never for a fixed time. `tests/measurement` runs without `-n`, on an idle machine.
"""

import json
import logging
import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import breakerd
from breakerd.base import mistakes
from breakerd.link import session

from .windows import PATIENCE, WIDE, HeldTimer

# Log output is tested in separate processes.
logging.getLogger("breakerd").addHandler(logging.NullHandler())

ROOT = Path(__file__).resolve().parent.parent  # Of the package.
PROGRAM = Path(os.environ.get("BREAKERD", "breakerd")).absolute()
DEADLINE = PATIENCE  # Of a client. With the default of 5 ms, a busy machine would leave calls unguarded.


def wait_for[T](what: str, look: Callable[[], T | None]) -> T:
    """Waits until `look` finds something. It looks less often as time passes, because a look may start a process."""
    began = time.monotonic()
    while not (found := look()):
        if (waited := time.monotonic() - began) > PATIENCE:
            raise AssertionError(f"waited in vain: {what}")
        time.sleep(min(0.002 + waited / 10, 0.05))
    return found


def end_after(permit: breakerd.Permit, took_us: int, end: Callable[..., None] = breakerd.Permit.success, *args: object) -> None:
    """Ends a call as if it had taken exactly this long."""
    with mock.patch("breakerd.permit.monotonic_ns", return_value=permit._began + took_us * 1000):
        end(permit, *args)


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

    def resume(self) -> None:
        """Continues after `Stage.freeze`."""
        self.process.send_signal(signal.SIGCONT)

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
            f"{PATIENCE:.0f}s",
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

    def history(self, path: str, *figures: str) -> tuple[int, ...]:
        """Returns these totals of a service, for the longest stretch of its history."""
        stretches = self.ask("history", path)["stretches"]
        return tuple(stretches[-1]["figures"][name] if stretches else 0 for name in figures)

    def counted(self, path: str, calls: int) -> dict[str, Any]:
        """Returns the status of a service once its window holds at least `calls` calls."""
        return wait_for(f"{calls} outcomes", lambda: (status := self.service(path))["window"]["total"] >= calls and status)


class Stage(unittest.TestCase):
    """A test with agents and clients, which end with it."""

    windows = WIDE
    # They end the waits for a redirect's next request, for a stream's early break, and for the end of a probe.
    held_timers: tuple[str, ...] = (
        "breakerd.http.redirects.timer",
        "breakerd.http.stream_body._timer",
        "breakerd.permit.timer",
    )
    # Whether agents limit calls by pools, hangs and overload. They would take a stalled test for a hang.
    is_adaptive = False

    @classmethod
    def setUpClass(cls) -> None:
        for module, values in cls.windows.items():
            cls.enterClassContext(mock.patch.multiple(module, **values))
        for timer in cls.held_timers:
            cls.enterClassContext(mock.patch(timer, HeldTimer()))
        # What is logged only once must not depend on the tests that ran before.
        cls.enterClassContext(mock.patch.dict(mistakes._quiet_until, clear=True))

    def agent(self, policy: str = "") -> Agent:
        """A new agent with this policy."""
        agent = Agent(policy if self.is_adaptive else f"adaptive_concurrency: off, {policy}")
        self.addCleanup(agent.remove)
        return agent

    def hide_hangs(self) -> None:
        """Keeps an adaptive agent from limiting the calls that a test holds, by not reporting them as in flight."""
        self.enterContext(mock.patch("breakerd.call.page.Tally.under_way", lambda _: 0))

    def freeze(self, agent: Agent) -> None:
        """Suspends an agent until `resume`, or the end of the test."""
        agent.process.send_signal(signal.SIGSTOP)
        os.waitpid(agent.process.pid, os.WUNTRACED)
        self.addCleanup(agent.resume)

    def flush(self, client: breakerd.Client) -> None:
        """Returns once the agent has counted all reported calls."""
        self.assertTrue(client.flush(PATIENCE))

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
            end_after(service.acquire(), 100)
            calls += 1
            self.assertLess(calls, 1000)
        return calls


class Measurement(Stage):
    """A test with the windows and timers that users have."""

    windows, held_timers, is_adaptive = frozendict(), (), True
