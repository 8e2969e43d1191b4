"""The server: four pods behind a name, with their faults. It counts what arrives."""

import asyncio
import ctypes
import itertools
import socket
import ssl
import struct
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from urllib.parse import parse_qsl, urlsplit

import answers
from protocols import Exchange, Http1, Http2

NETWORK = "10.8.0"
POD_ADDRESSES = [f"{NETWORK}.{number}" for number in range(11, 15)]
VIRTUAL_ADDRESS = f"{NETWORK}.10"
SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # The BPF program `ret #0`.


class Fault(Enum):
    ERRORS = "500"
    THROTTLES = "429"
    HANGS = "hangs"  # It connects, and answers no request.
    REFUSES = "refuses"  # Its process has died.
    SILENT = "silent"  # Its machine is lost, so attempts to connect get no reply either.


class Drop(Enum):
    """What becomes of an idle connection."""

    CLOSED = "closed"
    CLOSED_UNNOTICED = "closed-unnoticed"  # The client learns of that only after it has sent its next request.
    FORGOTTEN = "forgotten"  # A load balancer resets it at its next request.


@dataclass(frozen=True)
class Layout:
    has_one_address: bool = False  # A virtual address, whose connections go to the pods in turn.
    is_http2: bool = False
    handshake: float = 0  # Its seconds.
    requests_per_connection: int | None = None  # Only with HTTP/1.1.


class Pod:
    def __init__(self, address: str) -> None:
        self.address = address
        self.fault: Fault | None = None
        self.requests = self.accepted = 0
        self.connections: set[Connection] = set()
        self.is_responsive = asyncio.Event()
        self.is_responsive.set()


@dataclass(frozen=True)
class Arrival:
    key: str
    pod: Pod
    connection: int  # They are numbered as they are accepted.
    fault: Fault | None


class Service:
    def __init__(self, layout: Layout, port: int, tls: ssl.SSLContext | None) -> None:
        self.layout, self.port, self.tls = layout, port, tls
        self.pods = [Pod(address) for address in POD_ADDRESSES]
        self.requests: Counter[str] = Counter()  # By key.
        self.uploads: dict[str, int] = {}  # The length of each key's latest body.
        self.connections = 0
        self.arrivals: list[Arrival] = []
        self.dropped: set[str] = set()  # The keys that have met a dropped connection.
        self.holds = answers.Holds()
        self.flows = answers.Flows(self.holds)
        self.next_fault: Fault | None = None  # The pod that gets the next request falls sick.
        self.resets_every = 0  # Every nth request has its connection reset.
        self._turns = itertools.cycle(self.pods)
        self._listeners: dict[str, socket.socket] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        for address in self.addresses:
            self._listen(address)

    @property
    def addresses(self) -> list[str]:
        return [VIRTUAL_ADDRESS] if self.layout.has_one_address else list(POD_ADDRESSES)

    def busiest_pod(self) -> Pod:
        """Returns the one with the most requests since the last call of this method."""
        busiest = max(self.pods, key=lambda pod: pod.requests)
        for pod in self.pods:
            pod.requests = 0
        return busiest

    def used_connections(self) -> list[Connection]:
        return [connection for pod in self.pods for connection in pod.connections if connection.served]

    def set_fault(self, pod: Pod, fault: Fault | None) -> None:
        before, pod.fault = pod.fault, fault
        pod.is_responsive.clear() if fault in (Fault.HANGS, Fault.SILENT) else pod.is_responsive.set()
        if fault is Fault.REFUSES:
            for connection in tuple(pod.connections):
                connection.close()
        if self.layout.has_one_address:
            return
        if before is Fault.REFUSES:
            self._listen(pod.address)
        elif before is Fault.SILENT:
            self._listeners[pod.address].setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
        if fault is Fault.REFUSES:
            self._stop_listening(pod.address)
        elif fault is Fault.SILENT:
            program = struct.pack("HP", 1, ctypes.addressof(DROP_ALL))
            self._listeners[pod.address].setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)

    def close(self) -> None:
        for address in tuple(self._listeners):
            self._stop_listening(address)
        for task in self._tasks:
            task.cancel()

    def _listen(self, address: str) -> None:
        listener = self._listeners[address] = socket.create_server((address, self.port), backlog=1024)
        listener.setblocking(False)
        asyncio.get_running_loop().add_reader(listener, self._accept, listener, address)

    def _stop_listening(self, address: str) -> None:
        with self._listeners.pop(address) as listener:
            asyncio.get_running_loop().remove_reader(listener)

    def _accept(self, listener: socket.socket, address: str) -> None:
        with suppress(BlockingIOError):
            while True:
                line, _ = listener.accept()
                pod = next(self._turns) if address == VIRTUAL_ADDRESS else self.pods[POD_ADDRESSES.index(address)]
                self.connections += 1
                pod.accepted += 1
                self._tasks.add(task := asyncio.create_task(Connection(self, pod, line).run()))
                task.add_done_callback(self._tasks.discard)


class Connection:
    def __init__(self, service: Service, pod: Pod, line: socket.socket) -> None:
        self._service, self._layout, self._pod, self._line = service, service.layout, pod, line
        self._writer: asyncio.StreamWriter | None = None
        self._number, self.served = service.connections, 0
        self._drop: Drop | None = None

    async def run(self) -> None:
        try:
            with suppress(OSError):
                await self._serve()
        finally:
            self._pod.connections.discard(self)
            self._writer.close() if self._writer else self._line.close()

    def close(self) -> None:
        """Ends it as a process that exits does, without the last messages of TLS and HTTP/2."""
        with suppress(OSError):
            self._line.shutdown(socket.SHUT_WR)
        if self._writer:
            self._writer.transport.abort()

    def drop(self, how: Drop) -> None:
        self._drop = how
        if how is Drop.CLOSED:
            self.close()

    def _reset(self) -> None:
        with suppress(OSError):
            self._line.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if self._writer:
            self._writer.transport.abort()

    async def _serve(self) -> None:
        if self._pod.fault is Fault.REFUSES:
            self._reset()
            return
        if self._pod.fault is Fault.SILENT:
            await self._pod.is_responsive.wait()
        await asyncio.sleep(self._layout.handshake)
        self._line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        transport, _ = await loop.connect_accepted_socket(lambda: protocol, self._line, ssl=self._service.tls)
        self._writer = asyncio.StreamWriter(transport, protocol, reader, loop)
        self._pod.connections.add(self)
        await (Http2 if self._layout.is_http2 else Http1)(reader, self._writer).serve(self._handle)

    async def _handle(self, exchange: Exchange) -> None:
        query = dict(parse_qsl(urlsplit(exchange.target).query))
        if self._drop:
            self._service.dropped.add(query["key"])
            self._reset() if self._drop is Drop.FORGOTTEN else self.close()
        else:
            await self._answer(exchange, query)

    async def _answer(self, exchange: Exchange, query: answers.Query) -> None:
        service, pod, key = self._service, self._pod, query["key"]
        service.requests[key] += 1
        pod.requests += 1
        self.served += 1
        if service.next_fault:
            service.set_fault(pod, service.next_fault)
            service.next_fault = None
        service.arrivals.append(Arrival(key, pod, self._number, pod.fault))
        is_reset = service.resets_every and service.requests.total() % service.resets_every == 0
        first = query.get("first") if service.requests[key] == 1 else None
        headers = [("connection", "close")] if self.served == self._layout.requests_per_connection else []
        service.uploads[key] = await exchange.receive()
        await pod.is_responsive.wait()
        if query.get("hold") == "never":
            await asyncio.Event().wait()  # In silence, so that the client times out.
        elif "hold" in query:
            await exchange.hold(service.holds.arrive(query["hold"]))
        if is_reset or pod.fault is Fault.REFUSES or first == "reset":
            self._reset()
        elif first:
            await answers.send(exchange, int(first), [*headers, ("retry-after", "0")])
        elif pod.fault in (Fault.ERRORS, Fault.THROTTLES):
            await answers.send(exchange, int(pod.fault.value), headers)
        else:
            await answers.answer(exchange, query, headers, service.flows)
