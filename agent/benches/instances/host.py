"""The process of a calling host. It sends each request once through each balancer, without waiting for earlier ones."""

import asyncio
import random
import time
from collections import defaultdict
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import breakerd
from troubles import BALANCERS, TIMEOUT, Load, Ports


class ServerError(Exception):
    """The status was not 200."""


class Host:
    def __init__(self, number: int, agents: dict[str, Path], ports: Ports) -> None:
        self._number, self._agents, self._ports = number, agents, ports
        self._clients: dict[str, breakerd.Client] = {}
        self._idle: dict[str, list[tuple[asyncio.StreamReader, asyncio.StreamWriter]]] = defaultdict(list)

    def run(self, load: Load, start: float) -> float:
        """Returns the longest lag of a counted request. The trouble begins at `start` on the machine's monotonic clock."""
        with ExitStack() as cleanup:
            for balancer, path in self._agents.items():
                self._clients[balancer] = cleanup.enter_context(closing(breakerd.Client(str(path))))
            return asyncio.run(self._send_load(load, start))

    async def _send_load(self, load: Load, start: float) -> float:
        troubles = {trouble for trouble, _ in self._ports}
        lag, tasks = 0.0, []
        for due, trouble in sorted((at, name) for name in troubles for at in load.arrivals(name, self._number)):
            await asyncio.sleep(start + due - time.monotonic())
            if due >= 0:
                lag = max(lag, time.monotonic() - start - due)
            for balancer in random.sample(BALANCERS, len(BALANCERS)):  # None is always first.
                tasks.append(asyncio.create_task(self._send(load, trouble, balancer, f"/{self._number}/{start}/{due}")))
        await asyncio.gather(*tasks)
        return lag

    async def _send(self, load: Load, trouble: str, balancer: str, path: str) -> None:
        async def call(address: str) -> None:
            await asyncio.wait_for(self._fetch(address, path), TIMEOUT)

        addresses = [f"127.0.0.1:{port}" for port in self._ports[trouble, balancer]]
        with suppress(ServerError, TimeoutError, breakerd.Rejected):
            if balancer in self._clients:
                await self._clients[balancer].service(trouble).choose(addresses, call, repeatable=load.repeatable)
            else:
                await call(random.choice(addresses))

    async def _fetch(self, address: str, path: str) -> None:
        idle = self._idle[address]
        reader, writer = idle.pop() if idle else await asyncio.open_connection(*address.split(":"))
        with ExitStack() as cleanup:
            cleanup.callback(writer.close)
            writer.write(f"GET {path} HTTP/1.1\r\nHost: api\r\n\r\n".encode())
            if not (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200"):
                raise ServerError
            cleanup.pop_all()
        idle.append((reader, writer))
