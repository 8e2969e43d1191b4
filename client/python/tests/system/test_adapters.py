"""Rejections, redirects and name lookups, through each HTTP client that has an adapter."""

import asyncio
import copy
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from unittest import mock

import httpx
import httpx2
import requests
import tenacity

import breakerd
from breakerd.http import redirects
from breakerd.outcome.outcomes import HOST, of_error
from breakerd.testing import FakeClient
from breakerd_httpx import AsyncBreakerTransport, BreakerTransport, guard
from breakerd_requests import BreakerAdapter

from ..comparison import copied
from ..stage import PATIENCE, Stage, wait_for

SUCCESS, FAILURE = ("success", None), ("failure", "http_500")


class Handler(BaseHTTPRequestHandler):
    """Answers `/STATUS`, and redirects `/to/LOCATION`."""

    def do_GET(self) -> None:
        _, is_redirect, location = self.path.partition("/to/")
        self.send_response(302 if is_redirect else int(self.path[1:]))
        self.send_header("Location", location if location.startswith("http") else f"/{location}")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"ok")

    def log_message(self, *_: object) -> None:
        pass


class Way(NamedTuple):
    get: Callable[..., Any]  # Takes a client, a URL, and whether to follow redirects.
    connect_error: type[Exception]


def by_requests(client: breakerd.Client, url: str, follow: bool = True) -> Any:
    with requests.Session() as http:
        http.trust_env = False
        http.mount("http://", BreakerAdapter(client))
        return http.get(url, allow_redirects=follow)


def by_httpx(library: Any) -> Way:
    def get(client: breakerd.Client, url: str, follow: bool = True) -> Any:
        with guard(library.Client(timeout=PATIENCE, trust_env=False, verify=False), client) as http:
            return http.get(url, follow_redirects=follow)

    return Way(get, library.ConnectError)


def by_async_httpx(library: Any) -> Way:
    async def get(client: breakerd.Client, url: str, follow: bool = True) -> Any:
        async with guard(library.AsyncClient(timeout=PATIENCE, trust_env=False, verify=False), client) as http:
            return await http.get(url, follow_redirects=follow)

    return Way(lambda *args: asyncio.run(get(*args)), library.ConnectError)


WAYS = {
    "requests": Way(by_requests, requests.ConnectionError),
    **{f"{by.__name__} {library.__name__}": by(library) for by in (by_httpx, by_async_httpx) for library in (httpx, httpx2)},
}


def for_each_way(test: Callable[[Any, Way], None]) -> Callable[[Any], None]:
    def run(self: Stage) -> None:
        for name, way in WAYS.items():
            with self.subTest(name):
                test(self, way)

    return run


class Adapters(Stage):
    def setUp(self) -> None:
        self.host, self.other = self.servers()
        self.url = f"http://{self.host}"

    def servers(self) -> Iterator[str]:
        for _ in range(2):
            server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)
            yield f"127.0.0.1:{server.server_port}"

    @for_each_way
    def test_a_rejection_is_also_a_connect_error(self, way: Way) -> None:
        client = breakerd.Client("/nowhere", local_breaker=breakerd.LocalBreaker(failures=1, wait=600))
        way.get(client, f"{self.url}/500")
        with self.assertRaises(way.connect_error) as caught:
            way.get(client, f"{self.url}/200")
        error = caught.exception
        for each in (error, copy.copy(error), copied(error)):
            self.assertIsInstance(each, breakerd.Rejected)
            self.assertEqual((type(each), str(each), each.code), (type(error), str(error), "local_breaker"))
            self.assertEqual(str(each.request.url), f"{self.url}/200")
        # Celery's JSON serializer keeps only the type and the arguments.
        self.assertEqual(str(type(error)(*error.args)), str(error))

    @for_each_way
    def test_guards_see_a_rejection_that_an_sdk_wraps(self, way: Way) -> None:
        def fail(error: Exception) -> None:
            raise RuntimeError(error)

        def sdk() -> None:
            try:
                way.get(client, f"{self.url}/200")
            except way.connect_error as error:
                fail(error)

        client, events = FakeClient(), []
        client.open_breaker(self.host)
        client.listen(events.append)
        shop, retries = client.service("shop"), client.service("shop").retries(backoff=0)
        self.assertRaises(RuntimeError, tenacity.Retrying(retry=retries.retry, wait=retries.wait), shop.call, sdk)
        self.assertEqual(shop.guard(sdk, fallback=lambda: "later", on_failure=True)(), "later")
        self.assertEqual(client.outcomes("shop"), [])
        self.assertEqual([event.service for event in events], [self.host] * 2)

    @for_each_way
    def test_a_followed_redirect_is_part_of_the_call(self, way: Way) -> None:
        client = FakeClient()
        responses = [way.get(client, f"{self.url}/to/to/to/{status}") for status in (500, 200)]
        self.assertEqual(client.outcomes(self.host), [FAILURE, SUCCESS])
        self.assertEqual([type(each) for each in responses[0].history], [type(responses[0])] * 3)

    @for_each_way
    def test_a_redirect_that_is_not_followed_is_a_success_at_once(self, way: Way) -> None:
        client = FakeClient()
        response = way.get(client, f"{self.url}/to/500", False)
        self.assertEqual(client.outcomes(self.host), [SUCCESS])
        self.assertEqual(copied(response).status_code, 302)

    @for_each_way
    def test_a_redirect_to_another_host_does_not_blame_the_first(self, way: Way) -> None:
        client = FakeClient()
        way.get(client, f"{self.url}/to/http://{self.other}/to/500")
        self.assertEqual((client.outcomes(self.host), client.outcomes(self.other)), ([SUCCESS], [FAILURE]))
        client.open_breaker(self.other)
        self.assertRaises(breakerd.Rejected, way.get, client, f"{self.url}/to/http://{self.other}/200")
        self.assertEqual(client.outcomes(self.host), [SUCCESS] * 2)

    @for_each_way
    def test_only_the_last_response_decides_a_probe(self, way: Way) -> None:
        client = breakerd.Client("/nowhere", local_breaker=breakerd.LocalBreaker(failures=2, wait=0.01))
        service = client.service(self.host)
        way.get(client, f"{self.url}/to/500")
        for follow, state in ((True, "half_open"), (True, "half_open"), (False, "closed")):
            way.get(client, f"{self.url}/to/500", follow)
            wait_for("the end of the open time", lambda: service.state() != "open")
            self.assertEqual(service.state(), state)

    def test_a_redirect_counts_if_the_client_raises_an_error_instead(self) -> None:
        client, hooks = FakeClient(), {"response": [httpx.Response.raise_for_status]}
        with guard(httpx.Client(timeout=PATIENCE, trust_env=False, verify=False, event_hooks=hooks), client) as http:
            for path in ("to/200", "500"):
                with suppress(httpx.HTTPStatusError):
                    http.get(f"{self.url}/{path}")
        redirects.timer.expire()
        self.assertCountEqual(client.outcomes(self.host), [FAILURE, SUCCESS])

    @for_each_way
    def test_a_failed_lookup_is_a_fault_of_this_host(self, way: Way) -> None:
        failure = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        with mock.patch.object(socket, "getaddrinfo", side_effect=failure), self.assertRaises(way.connect_error) as caught:
            way.get(FakeClient(), "http://localhost/200")
        self.assertEqual(of_error(caught.exception)[2], HOST)

    def test_a_transport_serves_either_library(self) -> None:
        async def get_async(library: Any) -> int:
            async with library.AsyncClient(timeout=PATIENCE, transport=AsyncBreakerTransport(client)) as http:
                return (await http.get(f"{self.url}/500")).status_code

        client = FakeClient()
        with (
            mock.patch.dict("os.environ", {"no_proxy": "*"}),
            httpx2.Client(timeout=PATIENCE, transport=BreakerTransport(client)) as http,
        ):
            self.assertEqual((http.get(f"{self.url}/200").text, asyncio.run(get_async(httpx2))), ("ok", 500))
        self.assertEqual(client.outcomes(self.host), [SUCCESS, FAILURE])

    def test_another_client_is_refused_at_once(self) -> None:
        self.assertRaisesRegex(TypeError, "httpx or httpx2", guard, requests.Session(), FakeClient())
