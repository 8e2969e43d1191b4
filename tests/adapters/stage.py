"""What all trials share: the network, the DNS server, the certificate, the agent and the callers.

It must run in network and mount namespaces of its own.
"""

import asyncio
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
from relay import Relay
from trial import DEADLINE, Case, Trial

from agent import Agent

DOMAIN = "pods.test"
FIRST_PORT = 11_000  # fetch refuses some lower ones.


class Stage:
    def __init__(self, folder: Path, programs: Path, cleanup: AsyncExitStack) -> None:
        self._folder, self._cleanup, self._agent = folder, cleanup, Agent(folder, programs)
        self._callers: dict[str, asyncio.Task[Caller]] = {}
        self._environment = {"HOME": str(folder), "PATH": os.environ["PATH"]}
        self._environment |= dict.fromkeys(("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"), f"{folder}/cert.pem")
        (folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        for command in (
            "mount --bind resolv.conf /etc/resolv.conf",
            "ip link set lo up",
            f"ip address add {NETWORK}.1/24 dev lo",
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem "
            f"-subj /CN=pods -addext subjectAltName=DNS:*.{DOMAIN}",
        ):
            subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        self._names = Names()
        self._tls = {is_http2: self._tls_context("h2" if is_http2 else "http/1.1") for is_http2 in (False, True)}

    async def start(self, policies: Mapping[int, Mapping[str, object]]) -> None:
        """Takes the policies of the services, by their ports."""
        async with asyncio.timeout(DEADLINE):
            await self._agent.start({f"{_host(port)}:{port}": each for port, each in policies.items() if each}, self._cleanup)

    @asynccontextmanager
    async def trial(self, case: Case, adapter: Adapter, mode: str, port: int) -> AsyncIterator[Trial]:
        relay = Relay(self._folder / f"{port}.sock", self._agent.socket) if case.is_overheard else None
        name = f"{adapter.name}-{port}" if case.has_own_caller else adapter.name
        caller = await self._caller(adapter, name, relay.path if relay else self._agent.socket)
        client, _ = await caller.ask("open", mode=mode, http2=int(case.layout.is_http2), **case.client)
        service = Service(case.layout, port, self._tls[case.layout.is_http2] if adapter.has_tls else None)
        trial = Trial(caller, client, service, _host(port), self._names, None if mode == "plain" else self._agent)
        if relay:
            trial.overheard = relay.heard
        trial.publish(service.addresses)
        try:
            yield trial
            await caller.ask("close", client=client)
            if mode != "plain":
                trial.status = await trial.read_status()
        finally:
            service.close()

    async def _caller(self, adapter: Adapter, name: str, socket: Path) -> Caller:
        async def start() -> Caller:
            log = self._folder / f"{name}.log"
            environment = self._environment | adapter.environment | {"BREAKERD_SOCKET": str(socket)}
            caller = await Caller.start(adapter.command, environment, log)
            self._cleanup.push_async_callback(caller.stop)
            return caller

        if name not in self._callers:
            self._callers[name] = asyncio.create_task(start())
        return await self._callers[name]

    def _tls_context(self, protocol: str) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self._folder / "cert.pem", self._folder / "key.pem")
        context.set_alpn_protocols([protocol])
        return context


def _host(port: int) -> str:
    return f"s{port}.{DOMAIN}"
