"""What all trials share: the network, the DNS server, the certificate, the agent and the callers.

It must run in network and mount namespaces of its own.
"""

import asyncio
import itertools
import json
import os
import ssl
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from adapters import Adapter
from callers import Caller
from names import Names
from pods import NETWORK, Service
from trial import Case, Trial

DOMAIN = "pods.test"
FIRST_PORT = 11_000  # fetch refuses some lower ones.
START_TIMEOUT = 60  # Seconds.


class Stage:
    def __init__(self, folder: Path, programs: Path, cleanup: AsyncExitStack) -> None:
        self._folder, self._programs, self._cleanup = folder, programs, cleanup
        self._callers: dict[str, asyncio.Task[Caller]] = {}
        self._environment = {"HOME": str(folder), "PATH": os.environ["PATH"], "BREAKERD_SOCKET": f"{folder}/agent.sock"}
        self._environment |= dict.fromkeys(("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"), f"{folder}/cert.pem")
        self._config, self._policies, self._reloading = folder / "agent.yaml", dict[str, object](), asyncio.Lock()
        self._config.write_text("{}")
        (folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        for command in (
            "mount --bind resolv.conf /etc/resolv.conf",
            "ip link set lo up",
            f"ip address add {NETWORK}.1/24 dev lo",
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem "
            f"-subj /CN=pods -addext subjectAltName=DNS:*.{DOMAIN}",
        ):
            subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        self._names, self._ports = Names(), itertools.count(FIRST_PORT)
        self._tls = {is_http2: self._tls_context("h2" if is_http2 else "http/1.1") for is_http2 in (False, True)}

    async def start(self) -> None:
        agent = await asyncio.create_subprocess_exec(
            self._programs / "breakerd",
            *(f"--socket={self._environment['BREAKERD_SOCKET']}", "--gossip-listen=off", "--http-listen=off"),
            f"--config={self._config}",
            env=self._environment,
            stderr=subprocess.DEVNULL,
        )
        self._cleanup.push_async_callback(agent.wait)
        self._cleanup.callback(agent.kill)
        await asyncio.wait_for(self._wait_for_agent(), START_TIMEOUT)

    @asynccontextmanager
    async def trial(self, case: Case, adapter: Adapter, mode: str) -> AsyncIterator[Trial]:
        port = next(self._ports)
        caller = await self._caller(adapter, f"{adapter.name}-{port}" if case.has_own_caller else adapter.name)
        client, _ = await caller.ask("open", mode=mode, http2=int(case.layout.is_http2), **case.client)
        service = Service(case.layout, port, self._tls[case.layout.is_http2] if adapter.has_tls else None)
        trial = Trial(caller, client, service, f"s{port}.{DOMAIN}", self, is_plain=mode == "plain")
        trial.publish(service.addresses)
        try:
            yield trial
            await caller.ask("close", client=client)
            if mode != "plain":
                trial.status = await trial.read_status()
        finally:
            service.close()

    def publish(self, host: str, addresses: list[str]) -> None:
        self._names.addresses[host] = addresses

    def lookups(self, host: str) -> int:
        return self._names.lookups[host]

    async def set_policy(self, name: str, policy: Mapping[str, object]) -> None:
        async with self._reloading:
            self._policies[name] = {"circuit_breaker": policy}
            self._config.write_text(json.dumps({"services": self._policies}))
            if not await self.breakerctl("reload"):
                raise RuntimeError(f"the agent has refused the policy {policy}")

    async def breakerctl(self, *arguments: str) -> bytes:
        """Returns its output, or nothing if it fails."""
        process = await asyncio.create_subprocess_exec(
            self._programs / "breakerctl",
            *("--format=json", "--deadline=10s", *arguments),
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        output, _ = await process.communicate()
        return b"" if process.returncode else output

    async def _caller(self, adapter: Adapter, name: str) -> Caller:
        async def start() -> Caller:
            log = self._folder / f"{name}.log"
            caller = await Caller.start(adapter.command, self._environment | adapter.environment, log)
            self._cleanup.push_async_callback(caller.stop)
            return caller

        if name not in self._callers:
            self._callers[name] = asyncio.create_task(start())
        return await self._callers[name]

    async def _wait_for_agent(self) -> None:
        while not await self.breakerctl("status"):  # noqa: ASYNC110 - another process has no event
            await asyncio.sleep(0.1)

    def _tls_context(self, protocol: str) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self._folder / "cert.pem", self._folder / "key.pem")
        context.set_alpn_protocols([protocol])
        return context
