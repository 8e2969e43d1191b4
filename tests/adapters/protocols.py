"""Serves HTTP/1.1 or HTTP/2 on one connection, behind one interface for the pods."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Protocol

import h2.config
import h2.connection
import h2.events
import h2.exceptions
import h11

READ_BYTES = 1 << 18
PING_EVERY = 0.5  # Seconds.
Headers = list[tuple[str, str]]


class Exchange(Protocol):
    """A request whose headers have arrived, and its response."""

    target: str

    async def receive(self) -> int:
        """Reads the body, and returns its length."""

    async def hold(self, release: asyncio.Event) -> None:
        """Waits for the release, while the client's other calls go on."""

    async def begin(self, status: int, headers: Headers) -> None: ...
    async def write(self, piece: bytes) -> None: ...
    async def end(self) -> None: ...


Handler = Callable[[Exchange], Coroutine[Any, Any, None]]


class Http1:
    """Stands for the connection's current exchange."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._state = h11.Connection(h11.SERVER)
        self.target = ""

    async def serve(self, handle: Handler) -> None:
        with suppress(h11.RemoteProtocolError):
            while isinstance(request := await self._next_event(), h11.Request):
                self.target = request.target.decode()
                await handle(self)
                if self._state.states != {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}:
                    return
                self._state.start_next_cycle()

    async def receive(self) -> int:
        length = 0
        while isinstance(event := await self._next_event(), h11.Data):
            length += len(event.data)
        return length

    async def hold(self, release: asyncio.Event) -> None:
        await release.wait()

    async def begin(self, status: int, headers: Headers) -> None:
        await self._send(h11.Response(status_code=status, headers=headers))

    async def write(self, piece: bytes) -> None:
        await self._send(h11.Data(piece))

    async def end(self) -> None:
        await self._send(h11.EndOfMessage())

    async def _next_event(self) -> object:
        while (event := self._state.next_event()) is h11.NEED_DATA:
            self._state.receive_data(await self._reader.read(READ_BYTES))
        return event

    async def _send(self, event: h11.Event) -> None:
        self._writer.write(self._state.send(event) or b"")
        await self._writer.drain()


class Http2:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self.state = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        self.has_read = asyncio.Event()
        self._streams: dict[int, tuple[Stream, asyncio.Task[None]]] = {}

    async def serve(self, handle: Handler) -> None:
        self.state.initiate_connection()
        try:
            with suppress(h2.exceptions.ProtocolError):
                self.flush()
                while received := await self._reader.read(READ_BYTES):
                    for event in self.state.receive_data(received):
                        self._dispatch(event, handle)
                    self.has_read.set()
                    self.flush()
        finally:
            for _, task in self._streams.values():
                task.cancel()

    def flush(self) -> None:
        if (frames := self.state.data_to_send()) and not self._writer.is_closing():
            self._writer.write(frames)

    def _dispatch(self, event: h2.events.Event, handle: Handler) -> None:
        match event:
            case h2.events.RequestReceived(stream_id=number, headers=headers):
                stream = Stream(self, number, dict(headers)[b":path"].decode())
                self._streams[number] = stream, asyncio.create_task(self._answer(stream, handle))
            case h2.events.DataReceived(stream_id=number):
                self._streams[number][0].length += len(event.data)
                self.state.acknowledge_received_data(event.flow_controlled_length, number)
            case h2.events.StreamEnded(stream_id=number):
                self._streams[number][0].has_arrived.set()
            case h2.events.StreamReset(stream_id=number) if number in self._streams:
                self._streams[number][1].cancel()

    async def _answer(self, stream: Exchange, handle: Handler) -> None:
        with suppress(h2.exceptions.ProtocolError, ConnectionError):
            await handle(stream)


class Stream:
    def __init__(self, connection: Http2, number: int, target: str) -> None:
        self._connection, self._state, self._number = connection, connection.state, number
        self.target, self.length, self.has_arrived = target, 0, asyncio.Event()

    async def receive(self) -> int:
        await self.has_arrived.wait()
        return self.length

    async def hold(self, release: asyncio.Event) -> None:
        """In httpcore, a held call's read can block a call whose answer has arrived, until any further frame comes."""
        while not release.is_set():
            try:
                await asyncio.wait_for(release.wait(), PING_EVERY)
            except TimeoutError:
                self._state.ping(bytes(8))
                self._connection.flush()

    async def begin(self, status: int, headers: Headers) -> None:
        self._state.send_headers(self._number, [(":status", str(status)), *headers])
        self._connection.flush()

    async def write(self, piece: bytes) -> None:
        while piece:
            room = min(self._state.local_flow_control_window(self._number), self._state.max_outbound_frame_size)
            if room > 0:
                self._state.send_data(self._number, piece[:room])
                self._connection.flush()
                piece = piece[room:]
            else:
                self._connection.has_read.clear()
                await self._connection.has_read.wait()

    async def end(self) -> None:
        self._state.end_stream(self._number)
        self._connection.flush()
