"""Three hosts with agents and callers, and an nginx with two equal quotas. It must run in its own namespaces."""

import json
import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
GATEWAY = "10.9.0.1"
QUOTA = 20  # Calls a second.
USERS = QUOTA / 4
NAMES = {"limited": "`rate_limit`", "learned": "no policy"}

NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events {{}}
http {{
  log_format calls "$msec $uri $status"; access_log calls.log calls;
  limit_req_zone $uri zone=quota:1m rate={quota}r/s; limit_req_status 429;
  server {{ listen 80; location / {{ limit_req zone=quota burst={quota} nodelay; empty_gif; }} }}
}}
"""


class Site:
    def __init__(self, folder: Path, programs: Path, cleanup: ExitStack) -> None:
        self._folder, self._programs, self._cleanup = folder, programs, cleanup
        self._processes: dict[int, list[subprocess.Popen[bytes]]] = {host: [] for host in range(3)}
        self._connect_hosts()
        (folder / "nginx.conf").write_text(NGINX.format(quota=QUOTA))
        self._spawn("nginx", "nginx", "-p", str(folder), "-c", "nginx.conf")
        self._start_agents()

    def start_callers(self) -> None:
        """Each host runs a job, the second one in Node. The first also has users."""
        for name in NAMES:
            url = f"http://{GATEWAY}/{name}"
            for host in self._processes:
                program = ("node", str(HERE / "job.mjs")) if host == 1 else (sys.executable, str(HERE / "caller.py"))
                self._spawn_on(host, f"job-{name}-{host}", *program, name, url)
            self._spawn_on(0, f"users-{name}", sys.executable, str(HERE / "caller.py"), name, url, str(USERS))

    def kill(self, host: int) -> None:
        for process in self._processes[host]:
            process.kill()

    def set_partition(self, host: int, *, is_cut_off: bool) -> None:
        """The host still reaches nginx."""
        verb = "add" if is_cut_off else "del"
        for peer in set(self._processes) - {host}:
            self._run(f"ip -n h{host} route {verb} blackhole {GATEWAY}{peer}")
            self._run(f"ip -n h{peer} route {verb} blackhole {GATEWAY}{host}")

    def _connect_hosts(self) -> None:
        Path("/run/netns").mkdir(exist_ok=True)
        self._run("mount -t tmpfs tmpfs /run/netns")
        self._run("ip link add switch up type bridge")
        self._run(f"ip address add {GATEWAY}/24 dev switch")
        for host in self._processes:
            self._run(f"ip netns add h{host}")
            self._run(f"ip link add port{host} up master switch type veth peer name eth0 netns h{host}")
            self._run(f"ip -n h{host} address add {GATEWAY}{host}/24 dev eth0")
            self._run(f"ip -n h{host} link set eth0 up")

    def _start_agents(self) -> None:
        keyring = self._folder / "keyring"
        keyring.touch(0o600)
        keyring.write_bytes(subprocess.check_output([self._programs / "breakerd", "keygen"]))
        policy = {"circuit_breaker": {"rate_limit": {"calls": QUOTA * 57, "per": "1m"}}}
        config = {"gossip": {"keyring": str(keyring)}, "services": {"limited": policy}}
        (self._folder / "cluster.yaml").write_text(json.dumps(config))
        for host in self._processes:
            options = ["--config=cluster.yaml", f"--node-id=h{host}", f"--gossip-listen={GATEWAY}{host}:7373"]
            self._spawn_on(host, f"agent-{host}", str(self._programs / "breakerd"), *options, f"--seed={GATEWAY}0:7373")
        command = [f"{self._programs}/breakerctl", f"--socket={self._folder}/h0.sock", "--format=json", "members"]
        deadline = time.monotonic() + 60
        while subprocess.run(command, capture_output=True, check=False).stdout.count(b'"live"') < len(self._processes) - 1:
            if time.monotonic() > deadline:
                raise TimeoutError("the agents did not form a cluster")
            time.sleep(0.1)

    def _spawn_on(self, host: int, name: str, *command: str) -> None:
        socket = f"BREAKERD_SOCKET={self._folder}/h{host}.sock"
        self._processes[host].append(self._spawn(name, "ip", "netns", "exec", f"h{host}", "env", socket, *command))

    def _spawn(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        environment = {"HOME": str(self._folder), "PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "client/python")}
        with (self._folder / f"{name}.out").open("wb") as out, (self._folder / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(command, cwd=self._folder, env=environment, stdout=out, stderr=log)
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)
        return process

    def _run(self, command: str) -> None:
        subprocess.run(command.split(), check=True)
