"""Calls made with HTTP libraries, by the adapters and by `guard`."""

import asyncio
import os
import socket
import threading
from collections.abc import Awaitable, Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest import mock

import breakerd

from ..silence import fall_silent, timeouts_await_silence
from ..stage import PATIENCE, Stage, wait_for

Ask = Callable[[breakerd.Client, str], int]
AskLater = Callable[[breakerd.Client, str], Awaitable[int]]


class Web(BaseHTTPRequestHandler):
    """Answers with the status that the path names; behind `/half` comes half of a body."""

    def do_GET(self) -> None:
        is_half = self.path.endswith("/half")
        self.send_response(200 if is_half else int(self.path[-3:]))
        self.send_header("Content-Length", "10" if is_half else "5")
        self.end_headers()
        self.wfile.write(b"hello")

    def log_message(self, *_: object) -> None:
        pass


class Http(Stage):
    """Every way an HTTP call can end."""

    limit = PATIENCE  # The timeout of requests.

    def web(self, handler: type[BaseHTTPRequestHandler] = Web) -> str:
        """A server. Its host and port."""
        web = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        threading.Thread(target=web.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(web.server_close)
        self.addCleanup(web.shutdown)
        return f"127.0.0.1:{web.server_port}"

    def closed_port(self, listens: bool) -> str:
        """A port that never answers, or that refuses connections."""
        line = socket.socket()
        self.addCleanup(line.close)
        line.bind(("127.0.0.1", 0))
        if listens:
            line.listen()
        return f"127.0.0.1:{line.getsockname()[1]}"

    def check_http(self, ask: Ask) -> None:
        """Checks how the agent counts the requests."""
        agent = self.agent("failure_threshold: 3, recovery_timeout: 10m")
        client = self.client(agent)
        here, there, nowhere = self.web(), self.closed_port(listens=True), self.closed_port(listens=False)
        for status in (200, 404, 429, 503):
            self.assertEqual(ask(client, f"http://{here}/{status}"), status)
        window = agent.counted(here, 3)["window"]
        self.assertEqual((window["total"], window["failed"], window["consecutive_failures"]), (3, 2, 1))
        with self.assertRaises(Exception) as broken:
            ask(client, f"http://{here}/half")
        self.assertNotIsInstance(broken.exception, breakerd.Rejected)
        self.assertEqual(agent.counted(here, 4)["window"]["consecutive_failures"], 2)
        with self.assertRaises(Exception) as late, timeouts_await_silence(), mock.patch.object(self, "limit", 0.05):
            fall_silent()
            ask(client, f"http://{there}/200")
        self.assertIn("Timeout", type(late.exception).__name__)
        self.assertEqual(agent.counted(there, 1)["window"]["timeouts"], 1)
        for _ in range(3):
            with self.assertRaises(Exception) as unconnected:
                ask(client, f"http://{nowhere}/200")
            self.assertIn("Connect", type(unconnected.exception).__name__)
        wait_for("the breaker to open", lambda: agent.service(nowhere)["state"] == "open")
        with self.assertRaises(breakerd.Rejected):
            ask(client, f"http://{nowhere}/200")

    def check_http_later(self, ask: AskLater) -> None:
        """The same for those that are awaited."""

        async def run(client: breakerd.Client, url: str) -> int:
            return await ask(client, url)

        self.check_http(lambda client, url: asyncio.run(run(client, url)))


class Requests(Http):
    """`BreakerAdapter`."""

    def ask(self, client: breakerd.Client, url: str, stream: bool = False) -> int:
        import requests

        from breakerd_requests import BreakerAdapter

        with requests.Session() as session:
            session.mount("http://", BreakerAdapter(client))
            response = session.get(url, timeout=self.limit, stream=stream)
            self.assertEqual(b"".join(response.iter_content(2)), b"hello")
            return response.status_code

    def test_requests_are_guarded(self) -> None:
        self.check_http(self.ask)

    def test_streams_are_guarded_until_their_end(self) -> None:
        self.check_http(lambda client, url: self.ask(client, url, stream=True))

    def test_a_body_that_nobody_reads_was_an_answer(self) -> None:
        import requests

        from breakerd_requests import BreakerAdapter

        agent, here = self.agent(), self.web()
        with requests.Session() as session:
            session.mount("http://", BreakerAdapter(self.client(agent)))
            for _ in range(2):
                self.assertEqual(session.get(f"http://{here}/200", stream=True).raw.read(2), b"he")
            session.get(f"http://{here}/200", stream=True).close()
            self.assertEqual(agent.counted(here, 3)["window"]["failed"], 0)

    def test_hosts_are_named_as_in_other_languages(self) -> None:
        import requests

        from breakerd_requests import host_of

        for url, name in HOSTS.items():
            self.assertEqual(host_of(requests.Request("GET", url).prepare()), name)


class Httpx(Http):
    """`guard` and the transports."""

    def test_requests_are_guarded(self) -> None:
        import httpx

        from breakerd_httpx import BreakerTransport, guard

        def ask(client: breakerd.Client, url: str) -> int:
            with httpx.Client(transport=BreakerTransport(client), timeout=self.limit) as http:
                return http.get(url).status_code

        def stream(client: breakerd.Client, url: str) -> int:
            with guard(httpx.Client(timeout=self.limit), client) as http, http.stream("GET", url) as response:
                self.assertEqual(b"".join(response.iter_bytes(2)), b"hello")
                return response.status_code

        self.check_http(ask)
        self.check_http(stream)

    def test_async_requests_are_guarded(self) -> None:
        import httpx

        from breakerd_httpx import AsyncBreakerTransport, guard

        async def ask(client: breakerd.Client, url: str) -> int:
            async with httpx.AsyncClient(transport=AsyncBreakerTransport(client), timeout=self.limit) as http:
                return (await http.get(url)).status_code

        async def stream(client: breakerd.Client, url: str) -> int:
            async with guard(httpx.AsyncClient(timeout=self.limit), client) as http, http.stream("GET", url) as response:
                self.assertEqual(b"".join([piece async for piece in response.aiter_bytes(2)]), b"hello")
                return response.status_code

        self.check_http_later(ask)
        self.check_http_later(stream)

    def test_proxies_and_mounts_are_those_of_the_client(self) -> None:
        import httpx

        from breakerd_httpx import BreakerTransport, guard

        class Proxy(Web):
            def do_GET(self) -> None:
                self.send_response(299)
                self.end_headers()

        client = breakerd.Client("/nowhere")
        here, proxy = self.web(), f"http://{self.web(Proxy)}"
        environment = {name: "" for name in os.environ if name.lower().endswith("_proxy")}
        with mock.patch.dict(os.environ, {**environment, "http_proxy": proxy}):
            by_environment = [httpx.Client(transport=BreakerTransport(client)), guard(httpx.Client(), client)]
        by_argument = [
            guard(httpx.Client(proxy=proxy), client),
            guard(httpx.Client(mounts={"http://127.0.0.1": httpx.HTTPTransport(proxy=proxy)}), client),
        ]
        for http in by_environment + by_argument:
            with http:
                self.assertEqual(http.get(f"http://{here}/200").status_code, 299)
        with guard(httpx.Client(trust_env=False), client) as http:
            self.assertEqual(http.get(f"http://{here}/200").status_code, 200)

    def test_hosts_are_named_as_in_other_languages(self) -> None:
        import httpx

        from breakerd_httpx import host_of

        for url, name in HOSTS.items():
            self.assertEqual(host_of(httpx.Request("GET", url)), name)


class Aiohttp(Http):
    """`guard` alone, since its functions return requests that are awaited or entered."""

    def test_requests_are_guarded(self) -> None:
        import aiohttp

        async def enter(client: breakerd.Client, url: str) -> int:
            service = client.service(url.split("/")[2])
            async with (
                aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(sock_read=self.limit)) as http,
                service.call(http.get, url) as response,
            ):
                self.assertEqual(await response.read(), b"hello")
                return response.status

        async def wait(client: breakerd.Client, url: str) -> int:
            service = client.service(url.split("/")[2])
            async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(sock_read=self.limit)) as http:
                response: Any = await service.call(http.get, url)
                self.assertEqual(await response.read(), b"hello")
                return int(response.status)

        self.check_http_later(enter)
        self.check_http_later(wait)


HOSTS = {
    "https://API.example.com/v1": "api.example.com",
    "https://api.example.com:443/v1": "api.example.com",
    "http://api.example.com:443/v1": "api.example.com:443",
    "http://[::1]:8080/": "[::1]:8080",
    "http://[::1]/": "[::1]",
    "http://me:secret@payments:3000/": "payments:3000",
}
