"""The HTTP API that all copies call. Its capacity is unlimited, so one copy cannot harm another."""

import asyncio
from collections import Counter
from contextlib import closing, suppress

LATENCY = 0.02


class Api:
    def __init__(self) -> None:
        self.failing_calls: Counter[str] = Counter()
        self._broken_route: str | None = None
        self._awake = asyncio.Event()
        self._awake.set()

    async def break_route(self, route: str, seconds: float) -> None:
        self._broken_route = route
        await asyncio.sleep(seconds)
        self._broken_route = None

    async def hang(self, seconds: float) -> None:
        """Waiting calls are answered when the hang ends, so even an unguarded copy recovers at once."""
        self._awake.clear()
        await asyncio.sleep(seconds)
        self._awake.set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError):
            head = await reader.readuntil(b"\r\n\r\n")
            _, guard, route, token = head.decode().split()[1].split("/")
            is_broken = route == self._broken_route
            if is_broken or not self._awake.is_set():
                self.failing_calls[guard] += 1
            await self._awake.wait()
            await asyncio.sleep(LATENCY)
            status = "500 Internal Server Error" if is_broken else "200 OK"
            writer.write(f"HTTP/1.0 {status}\r\nContent-Length: {len(token)}\r\n\r\n{token}".encode())
