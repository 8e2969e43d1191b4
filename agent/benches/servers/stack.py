"""Starts and stops the servers: PostgreSQL, and on each host an agent and a gunicorn for each guard."""

import asyncio
import json
import os
import pwd
import secrets
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from load import is_answered

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
GUARDS = ("breakerd", "unguarded", "pybreaker")
HOSTS = 3
THREADS = 16  # In one process, so that pybreaker sees all the calls of its host.
START_TIMEOUT = 60


class InvalidRun(Exception):
    """The run cannot give an honest figure."""


def free_port(kind: socket.SocketKind) -> int:
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class Stack:
    def __init__(self, folder: Path, programs: Path, postgres: Path) -> None:
        self.hosts: list[dict[str, int]] = []
        self._folder, self._programs, self._postgres = folder, programs, postgres
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._database_owner: dict[str, Any] = {}
        # Nothing is inherited, so the user's proxy, database or agent settings cannot affect a run.
        self._environment = {
            "HOME": str(folder),
            "PYTHONPATH": os.pathsep.join([str(HERE), str(REPOSITORY / "client/python"), *sys.path]),
            "THREADS": str(THREADS),
            "PGHOST": "127.0.0.1",
            "PGPORT": str(free_port(socket.SOCK_STREAM)),
            "PGUSER": "postgres",
            "PGPASSWORD": secrets.token_hex(),
        }

    async def start(self, api_port: int) -> None:
        self._environment["API"] = f"http://127.0.0.1:{api_port}"
        self._create_database()
        self._start_database()
        seeds: list[str] = []
        for host in range(HOSTS):
            address = f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
            options = [f"--socket={self._socket(host)}", f"--node-id=host-{host}", f"--gossip-listen={address}", *seeds]
            self._spawn(f"agent-{host}", [self._programs / "breakerd", *options])
            seeds.append(f"--seed={address}")
            self.hosts.append({guard: self._start_application(host, guard) for guard in GUARDS})
        deadline = time.monotonic() + START_TIMEOUT
        for host, ports in enumerate(self.hosts):
            for guard, port in ports.items():
                while not await is_answered(port, "database", 0):
                    self._check_processes()
                    if time.monotonic() > deadline:
                        raise self._failure(f"{guard}-{host}", f"did not answer within {START_TIMEOUT} s")
                    await asyncio.sleep(0.2)

    async def restart_database(self, seconds: float) -> None:
        self._processes["postgres"].send_signal(signal.SIGINT)  # A fast shutdown, as in `pg_ctl restart`.
        await asyncio.sleep(seconds)
        if self._processes["postgres"].poll() is None:
            raise self._failure("postgres", f"did not stop within {seconds} s")
        self._start_database()

    def check(self) -> None:
        """Without its agent the library allows all calls, which must not pass for a result."""
        self._check_processes()
        for host in range(HOSTS):
            if len(self._ask(host, "members")) != HOSTS or not self._ask(host, "status")["services"]:
                raise self._failure(f"agent-{host}", "lacks its peers or its application")

    def close(self) -> None:
        for name, process in reversed(self._processes.items()):
            if name == "postgres":
                process.send_signal(signal.SIGQUIT)  # It stops its children and frees its shared memory.
            else:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def _create_database(self) -> None:
        home = self._folder / "postgres"
        home.mkdir(mode=0o700)
        (home / "password").write_text(self._environment["PGPASSWORD"])
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
            nobody = pwd.getpwnam("nobody")
            self._database_owner = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            self._folder.chmod(0o711)
            for path in (home / "password", home):
                os.chown(path, nobody.pw_uid, nobody.pw_gid)
        options = ["--username=postgres", "--auth=scram-sha-256", "--pwfile=postgres/password", "--encoding=UTF8", "--no-sync"]
        self._spawn("initdb", [self._postgres / "initdb", *options, "postgres/data"], **self._database_owner)
        if self._processes["initdb"].wait() != 0:
            raise self._failure("initdb", "failed")
        del self._processes["initdb"]

    def _start_database(self) -> None:
        options = ["--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--max_connections=200", "--fsync=off"]
        self._spawn("postgres", [self._postgres / "postgres", "-D", "postgres/data", *options], **self._database_owner)

    def _start_application(self, host: int, guard: str) -> int:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            options = [
                f"--bind=fd://{listener.fileno()}",
                f"--threads={THREADS}",
                "--no-control-socket",
                f"--env=GUARD={guard}",
            ]
            if guard == "breakerd":
                options += ["--config=python:breakerd.gunicorn", f"--env=BREAKERD_SOCKET={self._socket(host)}"]
            self._spawn(
                f"{guard}-{host}", [sys.executable, "-mgunicorn", *options, "application"], pass_fds=[listener.fileno()]
            )
            return int(listener.getsockname()[1])

    def _spawn(self, name: str, command: list[str | Path], **options: Any) -> None:
        with (self._folder / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                command, cwd=self._folder, env=self._environment, stdout=log, stderr=log, start_new_session=True, **options
            )

    def _socket(self, host: int) -> Path:
        return self._folder / f"agent-{host}.sock"

    def _ask(self, host: int, command: str) -> Any:
        options = [f"--socket={self._socket(host)}", "--format=json", "--deadline=10s"]
        return json.loads(subprocess.check_output([self._programs / "breakerctl", *options, command], env=self._environment))

    def _check_processes(self) -> None:
        for name, process in self._processes.items():
            if process.poll() is not None:
                raise self._failure(name, f"exited with status {process.returncode}")

    def _failure(self, name: str, problem: str) -> InvalidRun:
        return InvalidRun(f"{name} {problem}. Its log ends with:\n{(self._folder / f'{name}.log').read_text()[-2000:]}")
