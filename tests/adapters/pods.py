"""The server: four pods behind a name, with their faults. It counts what arrives."""

import asyncio
import ctypes
import itertools
import socket
import ssl
import struct
import time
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
IDLE_LIMIT = 1.5  # Seconds.
SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # The BPF program `ret #0`.


class Fault(Enum):
    ERRORS = "500"
    THROTTLES = "429"
    HANGS = "hangs"  # It connects, and answers no request.
    REFUSES = "refuses"  # Its process has died.
    SILENT = "silent"  # Its machine is lost, so attempts to connect get no reply either.


class Idle(Enum):
    """What becomes of a connection after `IDLE_LIMIT`."""

    KEPT = "kept"
    CLOSED = "closed"
    CLOSED_UNNOTICED = "closed-unnoticed"  # The client learns of that only after it has sent its next request.
    FORGOTTEN = "forgotten"  # A load balancer resets it at its next request.


@dataclass(frozen=True)
class Layout:
    has_one_address: bool = False  # A virtual address, whose connections go to the pods in turn.
    is_http2: bool = False
    idle: Idle = Idle.KEPT
    handshake: float = 0  # Its seconds.
    requests_per_connection: int | None = None  # Only with HTTP/1.1.


class Pod:
    def __init__(self, address: str) -> None:
        self.address = address
        self.fault: Fault | None = None
        self.requests = 0
        self.connections: set[Connection] = set()
        self.is_responsive = asyncio.Event()
        self.is_responsive.set()


class Service:
    def __init__(self, layout: Layout, port: int, tls: ssl.SSLContext | None) -> None:
        self.layout, self.port, self.tls = layout, port, tls
        self.pods = [Pod(address) for address in POD_ADDRESSES]
        self.requests: Counter[str] = Counter()  # By key.
        self.uploads: dict[str, int] = {}  # The length of each key's latest body.
        self.connections = 0
        self.flows = answers.Flows()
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
                self._tasks.add(task := asyncio.create_task(Connection(self, pod, line).run()))
                task.add_done_callback(self._tasks.discard)


class Connection:
    def __init__(self, service: Service, pod: Pod, line: socket.socket) -> None:
        self._service, self._layout, self._pod, self._line = service, service.layout, pod, line
        self._writer: asyncio.StreamWriter | None = None
        self._served = self._in_flight = 0
        self._idle_since = 0.0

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
        self._rest()
        await (Http2 if self._layout.is_http2 else Http1)(reader, self._writer).serve(self._handle)

    def _rest(self) -> None:
        self._idle_since = time.monotonic()
        if self._layout.idle is Idle.CLOSED:
            asyncio.get_running_loop().call_later(IDLE_LIMIT + 0.01, self._close_if_expired)

    def _close_if_expired(self) -> None:
        if self._has_expired():
            self.close()

    def _has_expired(self) -> bool:
        is_idle = self._in_flight == 0 and time.monotonic() - self._idle_since >= IDLE_LIMIT
        return is_idle and self._layout.idle is not Idle.KEPT

    async def _handle(self, exchange: Exchange) -> None:
        if self._has_expired():
            self._reset() if self._layout.idle is Idle.FORGOTTEN else self.close()
            return
        self._in_flight += 1
        try:
            await self._answer(exchange, dict(parse_qsl(urlsplit(exchange.target).query)))
        finally:
            self._in_flight -= 1
            self._rest()

    async def _answer(self, exchange: Exchange, query: answers.Query) -> None:
        service, pod, key = self._service, self._pod, query["key"]
        service.requests[key] += 1
        pod.requests += 1
        self._served += 1
        is_reset = service.resets_every and service.requests.total() % service.resets_every == 0
        first = query.get("first") if service.requests[key] == 1 else None
        headers = [("connection", "close")] if self._served == self._layout.requests_per_connection else []
        service.uploads[key] = await exchange.receive()
        await pod.is_responsive.wait()
        if is_reset or first == "reset":
            self._reset()
        elif first:
            await answers.send(exchange, int(first), [*headers, ("retry-after", "0")])
        elif pod.fault in (Fault.ERRORS, Fault.THROTTLES):
            await answers.send(exchange, int(pod.fault.value), headers)
        else:
            await answers.answer(exchange, query, headers, service.flows)
