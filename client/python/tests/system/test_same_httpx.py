"""The httpx transports change nothing. The cases follow httpx's developer interface."""

import asyncio
import io
from collections.abc import AsyncIterator
from typing import Any
from unittest import mock

import httpx

import breakerd
from breakerd.call import reading
from breakerd.testing import FakeClient
from breakerd_httpx import guard

from ..comparison import BRIEF, Comparison, Table, broken_source, cancelled, entered
from ..silence import timeouts_await_silence
from ..stage import PATIENCE


def summary(got: httpx.Response) -> object:
    request = got.request
    return got.status_code, got.headers, got.content, got.url, sorted(got.extensions), type(request.stream), request.extensions


def send(method: str, path: str = "", **options: Any) -> Any:
    async def later(response: Any) -> object:
        return summary(await response)

    def case(http: Any) -> object:
        got = http.request(method, path, **{name: make() if callable(make) else make for name, make in options.items()})
        return summary(got) if isinstance(got, httpx.Response) else later(got)

    return case


def read(use: Any, path: str = "") -> Any:
    return lambda http: entered(http.stream("GET", path), use)


def read_async(method: str, path: str = "") -> Any:
    async def case(http: httpx.AsyncClient) -> object:
        async with http.stream("GET", path) as got:
            return [piece async for piece in getattr(got, method)()] if "iter" in method else await getattr(got, method)()

    return case


async def relayed(pieces: Any) -> AsyncIterator[bytes]:
    for piece in pieces:
        yield piece


async def cancel_upload(http: httpx.AsyncClient) -> bool:
    async def source() -> AsyncIterator[bytes]:
        yield b"a"
        is_ready.set()
        await asyncio.Event().wait()

    return await cancelled(http.post("", content=source()), is_ready := asyncio.Event())


async def cancel_request(http: httpx.AsyncClient) -> bool:
    async def trace(event: str, _details: object) -> None:
        if event.endswith("receive_response_headers.started"):
            is_ready.set()

    return await cancelled(http.get("hang", extensions={"trace": trace}), is_ready := asyncio.Event())


async def cancel_download(http: httpx.AsyncClient, stall_us: int) -> bool:
    async def download() -> None:
        async with http.stream("GET", "stall") as got:
            async for _ in got.aiter_raw():
                is_ready.set()

    with mock.patch.object(reading, "STALL_MIN_US", stall_us):
        return await cancelled(download(), is_ready := asyncio.Event(), 0.01)


BOTH: Table = {
    **{method: (send(method), "success") for method in ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")},
    "options": (send("GET", params={"a": [1, 2]}, headers={"X": "y"}, auth=("u", "p"), timeout=None), "success"),
    "extensions": (send("GET", extensions={"target": b"/gzip"}), "success"),
    "bytes": (send("POST", content=b"a"), "success"),
    "form": (send("POST", data={"a": "b"}), "success"),
    "json": (send("POST", json=[1]), "success"),
    "files that are sent again": (send("POST", "307", files={"f": b"abc"}, follow_redirects=True), "success"),
    "invalid header": (send("GET", headers={"X": "a\nb"}), ""),
    "invalid scheme": (send("GET", "ftp://127.0.0.1"), ""),
    "404": (send("GET", "404"), "ignored"),
    "503": (send("GET", "503"), "failure"),
    "hang": (send("GET", "hang", timeout=httpx.Timeout(PATIENCE, read=0.05)), "timeout"),
    "broken body": (send("GET", "broken"), "failure"),
    "broken chunks": (send("GET", "broken-chunks"), "failure"),
}
SYNC: Table = BOTH | {
    "file": (send("POST", content=lambda: io.BytesIO(b"abc")), "success"),
    "iterator": (send("POST", content=lambda: iter([b"a", b"b"])), "success"),
    "broken source": (send("POST", content=broken_source), ""),
    "read": (read(httpx.Response.read, "gzip"), "success"),
    "iter_raw": (read(lambda got: list(got.iter_raw(3)), "gzip"), "success"),
    "iter_lines": (read(lambda got: list(got.iter_lines()), "chunks"), "success"),
    "read twice": (read(lambda got: [list(got.iter_text()), got.read()]), "success"),
    "closed": (read(bool, "stall"), "success"),
    "left": (read(lambda got: next(got.iter_bytes(1)), "stall"), "success"),
    "dropped": (lambda http: http.send(http.build_request("GET", "stall"), stream=True).status_code, "success"),
}
ASYNC: Table = BOTH | {
    **{method: (read_async(method, "gzip"), "success") for method in ("aread", "aiter_raw", "aiter_text", "aiter_lines")},
    "generator": (send("POST", content=lambda: relayed([b"a", b"b"])), "success"),
    "broken source": (send("POST", content=lambda: relayed(broken_source())), ""),
    "closed": (read_async("aclose", "stall"), "success"),
    "cancelled upload": (cancel_upload, ""),
    "cancelled wait": (cancel_request, "abandoned"),
    "cancelled download": (lambda http: cancel_download(http, 10**8), "success"),
    "cancelled stall": (lambda http: cancel_download(http, 1), "abandoned"),
}


class SameHttpx(Comparison):
    def http(self, kind: Any, client: breakerd.Client | None) -> Any:
        http = kind(base_url=self.server.url, timeout=PATIENCE, trust_env=False, verify=False)
        return guard(http, client, lambda _: "web") if client else http

    def run_case(self, case: Any, client: breakerd.Client | None) -> Any:
        return entered(self.http(httpx.Client, client), case)

    async def run_async(self, case: Any, client: breakerd.Client | None) -> Any:
        async with self.http(httpx.AsyncClient, client) as http:
            return await case(http)

    def test_both_transports(self) -> None:
        for policy in ("", "max_concurrent: 1, timeout: 1m"):
            self.compare(SYNC, self.run_case, policy)
            self.compare(ASYNC, self.run_async, policy)

    def test_the_policys_timeout_limits_the_call_but_not_a_returned_body(self) -> None:
        self.enterContext(timeouts_await_silence())
        client = self.client(self.agent(f"timeout: {BRIEF * 1000:.0f}ms"))
        self.assertRaises(httpx.ReadTimeout, self.run_case, send("GET", "hang", timeout=None), client)
        self.assertEqual(self.run_case(read(lambda got: got.read()[-1:], "pause"), client), b"!")

    def test_a_custom_transport_is_entered_and_its_complete_response_counts_once(self) -> None:
        class Transport(httpx.MockTransport):
            __enter__ = mock.Mock()

        client, transport = FakeClient(), Transport(lambda request: httpx.Response(200, content=request.content))
        with guard(guard(httpx.Client(transport=transport, trust_env=False), client), client) as http:
            response = http.post("http://127.0.0.1", content=iter([b"a"]))
        Transport.__enter__.assert_called_once()
        self.assertEqual((response.content, client.outcomes("127.0.0.1")), (b"a", [("success", None)]))
