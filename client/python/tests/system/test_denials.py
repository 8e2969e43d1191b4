"""Which errors of real HTTP clients the cache answers."""

import asyncio
import functools
import socket
import struct
import threading
import urllib.error
import urllib.request
from contextlib import suppress

import aiohttp
import httpx
import requests

from breakerd_requests import BreakerAdapter

from ..logic.test_denials import CacheStage, OwnError
from ..stage import PATIENCE


def check(status: int) -> None:
    if status == 403:
        raise OwnError


def with_requests(url: str, timeout: float) -> None:
    response = requests.get(url, timeout=timeout)
    check(response.status_code)
    response.raise_for_status()


def with_httpx(url: str, timeout: float) -> None:
    response = httpx.get(url, timeout=timeout)
    check(response.status_code)
    response.raise_for_status()


def with_urllib(url: str, timeout: float) -> None:
    try:
        with urllib.request.urlopen(url, timeout=timeout) as response:
            response.read()
    except urllib.error.HTTPError as error:
        error.close()
        check(error.code)
        raise


def with_aiohttp(url: str, timeout: float) -> None:
    async def get() -> None:
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(timeout)) as session, session.get(url) as response:
            check(response.status)
            response.raise_for_status()
            await response.read()

    asyncio.run(get())


class Denials(CacheStage):
    def serve(self, answer: bytes | None) -> str:
        """Answers each request with these bytes, or resets its connection."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)

        def run() -> None:
            with suppress(OSError):
                while True:
                    with listener.accept()[0] as connection:
                        connection.recv(65_536)
                        if answer is None:
                            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                        else:
                            connection.sendall(answer)

        threading.Thread(target=run, daemon=True).start()
        return f"http://127.0.0.1:{listener.getsockname()[1]}/"

    def serve_status(self, status: int) -> str:
        return self.serve(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)

    def test_the_failures_of_real_clients_are_answered_but_no_denial(self) -> None:
        silent, refusing = self.enterContext(socket.create_server(("127.0.0.1", 0))), self.enterContext(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        urls = {str(status): self.serve_status(status) for status in (401, 403, 410, 429, 503)} | {
            "reset": self.serve(None),
            "cut off": self.serve(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut"),
            "TLS": self.serve_status(200).replace("http", "https"),
            "timeout": f"http://127.0.0.1:{silent.getsockname()[1]}/",
            "refused": f"http://127.0.0.1:{refusing.getsockname()[1]}/",
        }
        for get in (with_requests, with_httpx, with_urllib, with_aiohttp):
            for name, url in urls.items():
                with self.subTest(get.__name__, ending=name):
                    work = functools.partial(get, url, 0.05 if name == "timeout" else PATIENCE)
                    self.assertEqual(self.is_answered(work), name not in ("401", "403", "410"))

    def test_an_own_error_is_answered_by_what_the_adapter_saw_last(self) -> None:
        session = self.enterContext(requests.Session())
        session.mount("http://", BreakerAdapter(self.client))
        busy, denying, good = map(self.serve_status, (503, 403, 200))

        def read(*urls: str) -> None:
            for url in urls:
                session.get(url, timeout=PATIENCE)
            raise OwnError

        for urls, expected in (([busy], True), ([denying], False), ([busy, denying], False), ([busy, good], False)):
            self.assertEqual(self.is_answered(functools.partial(read, *urls)), expected, urls)
