"""Starts and stops each host's programs: an agent in the cluster, an agent without gossip, and Envoy."""

import json
import os
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from envoy_config import OUTLIER_DETECTION, bootstrap
from host import Host
from troubles import HOSTS, Ports

START_TIMEOUT = 60


class InvalidRun(Exception):
    """The run cannot give an honest figure."""


class Stack:
    def __init__(self, folder: Path, programs: Path, cleanup: ExitStack) -> None:
        self._folder, self._programs, self._cleanup = folder, programs, cleanup
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._seeds: list[str] = []
        # The user's own agent settings must not affect a run.
        self._environment = {"HOME": str(folder), "PATH": os.environ["PATH"]}

    def start_host(self, host: int, instances: Ports, repeatable: bool) -> Host:
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", 0))
            gossip = f"127.0.0.1:{probe.getsockname()[1]}"
        agents = {
            "cluster": self._start_agent(f"cluster-{host}", f"--gossip-listen={gossip}", *self._seeds),
            "no-gossip": self._start_agent(f"no-gossip-{host}", "--gossip-listen=off"),
        }
        self._seeds.append(f"--seed={gossip}")
        return Host(host, agents, instances | self._start_envoy(f"envoy-{host}", instances, repeatable))

    def check(self) -> None:
        """A library also chooses without its agent, which must not pass for a result."""
        for host in range(HOSTS):
            if len(self._ask(f"cluster-{host}", "members")) != HOSTS:
                raise self._failure(f"cluster-{host}", "lacks its peers")
            for name in (f"cluster-{host}", f"no-gossip-{host}"):
                if not self._ask(name, "status")["services"]:
                    raise self._failure(name, "saw no calls")

    def _start_agent(self, name: str, *options: str) -> Path:
        path = self._folder / f"{name}.sock"
        self._spawn(name, self._programs / "breakerd", f"--socket={path}", f"--node-id={name}", "--http-listen=off", *options)
        self._await_listener(name, socket.AF_UNIX, str(path))
        return path

    def _start_envoy(self, name: str, instances: Ports, repeatable: bool) -> Ports:
        with ExitStack() as probes:
            listeners = {
                (trouble, balancer): [probes.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]]
                for trouble, balancer in instances
                if balancer in OUTLIER_DETECTION
            }
        config = self._folder / f"{name}.json"
        config.write_text(json.dumps(bootstrap(listeners, instances, repeatable)))
        self._spawn(name, "envoy", "--config-path", config, "--concurrency", "1", "--disable-hot-restart")
        for (port,) in listeners.values():
            self._await_listener(name, socket.AF_INET, ("127.0.0.1", port))
        return listeners

    def _spawn(self, name: str, *command: str | Path) -> None:
        with (self._folder / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(command, cwd=self._folder, env=self._environment, stdout=log, stderr=log)
        self._processes[name] = self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)

    def _await_listener(self, name: str, family: socket.AddressFamily, address: str | tuple[str, int]) -> None:
        deadline = time.monotonic() + START_TIMEOUT
        while self._processes[name].poll() is None and time.monotonic() < deadline:
            with socket.socket(family) as probe:
                if probe.connect_ex(address) == 0:
                    return
            time.sleep(0.05)
        raise self._failure(name, "did not start")

    def _ask(self, name: str, command: str) -> Any:
        options = [f"--socket={self._folder / name}.sock", "--format=json", "--deadline=10s"]
        return json.loads(subprocess.check_output([self._programs / "breakerctl", *options, command], env=self._environment))

    def _failure(self, name: str, problem: str) -> InvalidRun:
        return InvalidRun(f"{name} {problem}. Its log ends with:\n{(self._folder / f'{name}.log').read_text()[-2000:]}")
