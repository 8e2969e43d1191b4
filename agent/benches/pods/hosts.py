"""The hosts, their network, the DNS server and the certificate. It must run in its own network and mount namespaces."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
HOSTS = range(3)
DOMAIN = "pods.test"
POD_NETWORK = "10.8"
GATEWAY = "10.9.0.1"
START_TIMEOUT = 90


class InvalidRun(Exception):
    """The run cannot give an honest figure."""


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + START_TIMEOUT
    while not is_done():
        if time.monotonic() > deadline:
            raise InvalidRun(f"timed out waiting for {what}")
        time.sleep(0.1)


class Site:
    def __init__(self, folder: Path, programs: Path, cleanup: ExitStack) -> None:
        self.folder, self._programs, self._cleanup = folder, programs, cleanup
        self._environment = {"HOME": str(folder), "PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "client/python")}
        self._environment |= dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"), "cert.pem")
        self._run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem "
            f"-subj /CN=pods -addext subjectAltName=DNS:*.{DOMAIN}"
        )
        self._connect_hosts()
        self._dns = self._start_dns()
        self._start_agents()

    def spawn(self, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.out").open("wb") as out, (self.folder / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(
                command, bufsize=0, cwd=self.folder, env=self._environment, stdin=subprocess.PIPE, stdout=out, stderr=log
            )
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)
        return process

    def spawn_on(self, host: int, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        return self.spawn(name, "ip", "netns", "exec", f"h{host}", *command)

    def output(self, pattern: str) -> set[str]:
        """Returns the lines that the programs with these names have printed."""
        return {line for path in self.folder.glob(f"{pattern}.out") for line in path.read_text().splitlines()}

    def publish(self, zone: str, names: list[str], addresses: list[str]) -> None:
        (self.folder / "zones" / zone).write_text("".join(f"{address} {' '.join(names)}\n" for address in addresses))
        self._dns.send_signal(signal.SIGHUP)

    def ask(self, agent: str, command: str) -> Any:
        options = [f"--socket={self.folder / agent}.sock", "--format=json", "--deadline=10s"]
        return json.loads(subprocess.check_output([self._programs / "breakerctl", *options, command], env=self._environment))

    def _connect_hosts(self) -> None:
        (self.folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        Path("/run/netns").mkdir(exist_ok=True)
        self._run(
            "mount --bind resolv.conf /etc/resolv.conf",
            "mount -t tmpfs tmpfs /run/netns",
            "ip link set lo up",
            f"ip route add local {POD_NETWORK}.0.0/16 dev lo",
            "ip link add switch up type bridge",
            f"ip address add {GATEWAY}/24 dev switch",
        )
        for host in HOSTS:
            self._run(
                f"ip netns add h{host}",
                f"ip link add port{host} up master switch type veth peer name eth0 netns h{host}",
                f"ip -n h{host} address add {GATEWAY}{host}/24 dev eth0",
                f"ip -n h{host} link set eth0 up",
                f"ip -n h{host} route add default via {GATEWAY}",
            )

    def _start_dns(self) -> subprocess.Popen[bytes]:
        (self.folder / "zones").mkdir()
        options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", f"--local=/{DOMAIN}/"]
        process = self.spawn("dns", "dnsmasq", *options, f"--addn-hosts={self.folder / 'zones'}")
        wait_for("dnsmasq", lambda: "started" in (self.folder / "dns.log").read_text())
        return process

    def _start_agents(self) -> None:
        keyring = self.folder / "keyring"
        keyring.touch(0o600)
        keyring.write_bytes(subprocess.check_output([self._programs / "breakerd", "keygen"]))
        (self.folder / "cluster.yaml").write_text(json.dumps({"gossip": {"keyring": str(keyring)}}))
        for host in HOSTS:
            joined = ["--config=cluster.yaml", f"--gossip-listen={GATEWAY}{host}:7373", f"--seed={GATEWAY}0:7373"]
            for name, gossip in {f"cluster-{host}": joined, f"no-gossip-{host}": ["--gossip-listen=off"]}.items():
                path = self.folder / f"{name}.sock"
                options = [f"--socket={path}", f"--node-id={name}", "--http-listen=off", *gossip]
                self.spawn_on(host, name, self._programs / "breakerd", *options)
                wait_for(name, path.exists)
        wait_for("the cluster", lambda: len(self.ask("cluster-0", "members")) == len(HOSTS))

    def _run(self, *commands: str) -> None:
        for command in commands:
            result = subprocess.run(command.split(), cwd=self.folder, capture_output=True, text=True, check=False)
            if result.returncode:
                raise InvalidRun(f"{command}: {result.stderr}")
