"""One balancer's copy of the service. It records what it serves in time, so a rejected request counts as lost."""

import asyncio
import math
import random
import time
from contextlib import closing, suppress

from troubles import DEADLINE, DURATION, HOSTS, INSTANCES, LATENCY, Call, Load, Trouble

USUAL_ERROR_RATE = 0.001


class Service:
    def __init__(self, trouble: Trouble, load: Load) -> None:
        self.served: set[float] = set()  # When each of those requests was due. Two attempts count once.
        self._trouble = trouble
        self._rng = random.Random(load.seed)
        workers = math.ceil(2 * HOSTS * load.rate * LATENCY / INSTANCES)  # Up to about half are busy.
        self._workers = [asyncio.Semaphore(workers) for _ in range(INSTANCES)]

    async def serve(self, instance: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                _, host, start, due = head.split()[1].split(b"/")
                succeeded = await self._work(Call(int(host), instance, float(due)), reader)
                if succeeded and time.monotonic() - float(start) - float(due) <= DEADLINE:
                    self.served.add(float(due))
                status = b"200 OK" if succeeded else b"500 Internal Server Error"
                writer.write(b"HTTP/1.1 %b\r\nContent-Length: 0\r\n\r\n" % status)

    async def _work(self, call: Call, caller: asyncio.StreamReader) -> bool:
        """Errors come at once. A delay holds no worker, so that one host's bad link harms no other host."""
        if 0 <= call.time < DURATION and self._trouble.affects(call):
            if self._rng.random() < self._trouble.error_rate:
                return False
            await asyncio.sleep(self._trouble.delay)
        async with self._workers[call.instance]:
            if caller.at_eof() or self._rng.random() < USUAL_ERROR_RATE:
                return False
            await asyncio.sleep(LATENCY * self._rng.lognormvariate(0, 0.3))
        return True
