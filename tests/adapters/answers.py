"""What a pod answers, unless it has a fault of its own. A request's query says how:

| parameter | meaning |
|---|---|
| `key` | identifies the call, across redirects and retries |
| `delay` | the seconds before the response |
| `size` | the bytes of its body |
| `flow` | the seconds for which the body flows instead, in small pieces |
| `rate` | the pieces a second |
| `type` | its media type |
| `think`, `linger` | the seconds of silence before the first piece, and after the last |
| `hold` | the response waits until the case releases this name, or forever with `never` |
| `hold_data` | so does the first piece of a flowing body |
| `flow_until` | the body keeps flowing until the case releases this name |
| `redirect` | the status of a redirect to the same query without this parameter, at the origin `to` if that is given |
| `first` | the status that the call's first attempt gets, or `reset` |
"""

import asyncio
from collections import Counter, defaultdict
from enum import Enum
from urllib.parse import urlencode

from protocols import Exchange, Headers

Query = dict[str, str]
PIECE = b"data: x\n\n"
PIECES_PER_SECOND = 10


class FlowFault(Enum):
    STALLS_BEFORE_DATA = "before-data"
    STALLS_AFTER_DATA = "after-data"
    ERROR_EVENT = "error-event"


class Holds:
    """The answers that wait for their release, by name."""

    def __init__(self) -> None:
        self._releases = defaultdict[str, asyncio.Event](asyncio.Event)
        self._arrivals, self._has_arrival = Counter[str](), asyncio.Event()

    def arrive(self, name: str) -> asyncio.Event:
        self._arrivals[name] += 1
        self._has_arrival.set()
        return self._releases[name]

    async def wait_for(self, name: str, count: int) -> None:
        """Waits for this many further arrivals."""
        while self._arrivals[name] < count:
            self._has_arrival.clear()
            await self._has_arrival.wait()
        self._arrivals[name] -= count

    def release(self, name: str) -> None:
        self._releases[name].set()


class Flows:
    """Sends the flowing bodies of a service. Those that have stalled continue at its repair."""

    def __init__(self, holds: Holds) -> None:
        self.extra_bytes = Counter[str]()  # Those that `flow_until` has added, by key.
        self._holds = holds
        self._fault: FlowFault | None = None
        self._is_repaired = asyncio.Event()

    def set_fault(self, fault: FlowFault | None) -> None:
        self._fault = fault
        self._is_repaired.clear() if fault else self._is_repaired.set()

    async def send(self, exchange: Exchange, query: Query) -> None:
        fault = self._fault
        if fault is FlowFault.ERROR_EVENT:
            await exchange.write(b"data: error\n\n")
            return
        await asyncio.sleep(float(query.get("think", 0)))
        if "hold_data" in query:
            await exchange.hold(self._holds.arrive(query["hold_data"]))
        if "flow_until" in query:
            release = self._holds.arrive(query["flow_until"])
            while not release.is_set():
                self.extra_bytes[query["key"]] += len(PIECE)
                await exchange.write(PIECE)
                await asyncio.sleep(1 / piece_rate(query))
        if fault is FlowFault.STALLS_BEFORE_DATA:
            await self._is_repaired.wait()
        for _ in range(body_length(query) // len(PIECE)):
            await exchange.write(PIECE)
            await asyncio.sleep(1 / piece_rate(query))
            if fault is FlowFault.STALLS_AFTER_DATA:
                await self._is_repaired.wait()
        await asyncio.sleep(float(query.get("linger", 0)))


def piece_rate(query: Query) -> int:
    return int(query.get("rate", PIECES_PER_SECOND))


def body_length(query: Query) -> int:
    return round(float(query["flow"]) * piece_rate(query)) * len(PIECE) if "flow" in query else int(query.get("size", 2))


async def answer(exchange: Exchange, query: Query, headers: Headers, flows: Flows) -> None:
    await asyncio.sleep(float(query.get("delay", 0)))
    if "redirect" in query:
        rest = urlencode({name: value for name, value in query.items() if name != "redirect"})
        await send(exchange, int(query["redirect"]), [*headers, ("location", f"{query.get('to', '')}/?{rest}")])
    elif "flow" in query:
        await exchange.begin(200, [*headers, ("content-type", query.get("type", "text/plain"))])
        await flows.send(exchange, query)
        await exchange.end()
    else:
        await send(exchange, 200, headers, b"x" * body_length(query))


async def send(exchange: Exchange, status: int, headers: Headers, body: bytes = b"no") -> None:
    await exchange.begin(status, [*headers, ("content-length", str(len(body)))])
    await exchange.write(body)
    await exchange.end()
