"""Starts and stops an agent, a server with three addresses, and the callers."""

import ctypes
import json
import os
import socketserver
import subprocess
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from clients import ROOT

NAME, ADDRESSES = "pods.test", ("127.0.0.2", "127.0.0.3", "127.0.0.4")
RESPONSE = b'HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 11\r\n\r\n{"ok":true}'
# Runs a command with the file `hosts` in place of /etc/hosts. Only that process sees the mount.
WITH_HOSTS = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind hosts /etc/hosts && exec "$@"', "sh"]
PATIENCE = 20  # Seconds for the agent's start.


class InvalidRun(Exception):
    """The figures would not measure what they claim."""


class Stack:
    def __init__(self, folder: Path, programs: Path, cleanup: ExitStack) -> None:
        self._folder, self._programs, self._cleanup = folder, programs, cleanup
        self._environment = {
            "HOME": str(folder),
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(ROOT / "client/python"),
            "BREAKERD_SOCKET": str(folder / "agent.sock"),
        }
        (folder / "hosts").write_text("".join(f"{address} {NAME}\n" for address in ADDRESSES))
        self._port = 0
        for address in ADDRESSES:
            self._port = self._serve(address, self._port)
        self._start_agent()

    def start_caller(self, command: list[str], mode: str) -> Caller:
        return Caller(self._spawn(mode, *WITH_HOSTS, *command, mode, f"http://{NAME}:{self._port}/"), self._log(mode))

    def counted_calls(self) -> int:
        command = [str(self._programs / "breakerctl"), "--format=json", "--deadline=10s", "status", f"{NAME}:{self._port}"]
        services = json.loads(subprocess.check_output(command, env=self._environment))["services"]
        return int(services[0]["granted"]) if services else 0

    def _serve(self, address: str, port: int) -> int:
        server = self._cleanup.enter_context(_Server((address, port), _Connection))
        threading.Thread(target=server.serve_forever, args=[0.1], daemon=True).start()
        self._cleanup.callback(server.shutdown)
        return server.server_address[1]

    def _start_agent(self) -> None:
        (self._folder / "agent.yaml").write_text("gossip: off\n")
        options = ["--config=agent.yaml", f"--socket={self._environment['BREAKERD_SOCKET']}", "--http-listen=off"]
        agent, deadline = self._spawn("agent", str(self._programs / "breakerd"), *options), time.monotonic() + PATIENCE
        while "ready" not in (log := self._log("agent").read_text()):
            if agent.poll() is not None or time.monotonic() > deadline:
                raise InvalidRun(f"the agent did not start:\n{log}")
            time.sleep(0.05)

    def _spawn(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        with self._log(name).open("wb") as log:
            pipe = subprocess.PIPE
            process = subprocess.Popen(command, 0, cwd=self._folder, env=self._environment, stdin=pipe, stdout=pipe, stderr=log)
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)
        return process

    def _log(self, name: str) -> Path:
        return self._folder / f"{name}.log"


class Caller:
    """A process that sends requests in one mode. Its CPU clock covers the user and system time of all its threads."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self._process, self._log, self._clock = process, log, ctypes.c_int()
        if error := ctypes.CDLL(None).clock_getcpuclockid(process.pid, ctypes.byref(self._clock)):
            raise OSError(error, os.strerror(error))
        self.requests = 0

    def begin(self, requests: int, pause_ms: int = 0) -> None:
        assert self._process.stdin
        self._batch, self._began_ns = requests, time.clock_gettime_ns(self._clock.value)
        # `finish` reports a caller that has exited.
        with suppress(BrokenPipeError):
            self._process.stdin.write(f"{requests} {pause_ms}\n".encode())

    def finish(self) -> float:
        """Waits for the requests, and returns the microseconds of CPU time for each."""
        assert self._process.stdout
        if not self._process.stdout.readline():
            raise InvalidRun(f"the caller has exited:\n{self._log.read_text()[-2000:]}")
        self.requests += self._batch
        return (time.clock_gettime_ns(self._clock.value) - self._began_ns) / 1000 / self._batch


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True


class _Connection(socketserver.StreamRequestHandler):
    """Answers each request at the end of its headers."""

    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(ConnectionError):
            for line in self.rfile:
                if line == b"\r\n":
                    self.wfile.write(RESPONSE)
