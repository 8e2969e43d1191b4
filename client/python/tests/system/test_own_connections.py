"""What the suite for HTTP adapters cannot see of dead idle connections and of the client's own queue."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import httpx
import requests

import breakerd
from breakerd.outcome.outcomes import is_unserved
from breakerd.testing import FakeClient
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter

from ..comparison import Handler, Server
from ..silence import fall_silent, timeouts_await_silence
from ..stage import PATIENCE, Stage, wait_for


class Forgetful(Handler):
    """Closes a kept connection at `/once`, and after a part of the status line at `/part`."""

    def do_GET(self):
        if self.number and self.path in ("/once", "/part"):
            self.wfile.write(b"HTTP/1." * (self.path == "/part"))
            self.close_connection = True
        elif self.path == "/held":
            self.server.seen.append(self.path)
            self.server.is_released.wait(PATIENCE)
            self.answer()
        else:
            self.answer()


class OwnConnections(Stage):
    is_adaptive = True
    earlier = 0

    def setUp(self):
        self.server, self.fake = Server(), FakeClient()
        self.server.RequestHandlerClass, self.server.is_released = Forgetful, threading.Event()
        threading.Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()
        for step in (self.server.server_close, self.server.shutdown, self.server.is_released.set):
            self.addCleanup(step)

    def callers(self, client, **options):
        """Yields a function of each synchronous client that gets a path. Every kept connection counts as idle."""
        session, http = (
            requests.Session(),
            guard(httpx.Client(timeout=PATIENCE, trust_env=False), client, lambda _: "web", **options),
        )
        session.trust_env = False
        session.mount("http://", BreakerAdapter(client, lambda _: "web", **options))
        with mock.patch("breakerd.http.idleness.IDLE", 0), mock.patch("breakerd_requests.watching.IDLE", 0), session, http:
            for each in (session, http):
                self.earlier = len(self.fake.outcomes("web"))
                yield lambda path, each=each: each.get(self.server.url + path)

    def results(self):
        return [outcome.result for outcome in self.fake.outcomes("web")[self.earlier :]]

    def test_an_outer_guard_counts_no_dead_connection_but_may_retry_it(self):
        for get in self.callers(self.fake):
            get("/")
            with self.assertRaises((requests.ConnectionError, httpx.TransportError)) as caught:
                self.fake.service("web").guard(get)("/once")
            self.assertEqual((self.results(), is_unserved(caught.exception)), (["success"], True))

    def test_a_repeatable_request_gets_its_second_attempt(self):
        for get in self.callers(self.fake, repeatable=True):
            self.assertEqual([get(path).status_code for path in ("/", "/once")], [200, 200])
            self.assertEqual(self.results(), ["success", "success"])

    def test_a_response_that_has_begun_counts(self):
        for get in self.callers(self.fake):
            get("/")
            self.assertRaises((requests.ConnectionError, httpx.TransportError), get, "/part")
            self.assertEqual(self.results(), ["success", "failure"])

    def test_the_local_breaker_counts_no_dead_connection(self):
        client = breakerd.Client("/nonexistent/agent.sock", local_breaker=breakerd.LocalBreaker(failures=1))
        self.addCleanup(client.close)
        for get in self.callers(client):
            get("/")
            self.assertRaises((requests.ConnectionError, httpx.TransportError), get, "/once")
            self.assertEqual(get("/").status_code, 200)

    def test_an_outer_guards_timeout_behind_another_service_does_not_count(self):
        async def wait_behind():
            plain = httpx.AsyncClient(limits=httpx.Limits(max_connections=1), trust_env=False)
            async with guard(plain, self.fake, lambda request: "other" if request.url.path == "/held" else "web") as http:
                held = asyncio.ensure_future(http.get(f"{self.server.url}/held"))
                await asyncio.to_thread(wait_for, "the request", lambda: self.server.seen)
                with self.assertRaises(TimeoutError), self.fake.service("web").acquire(), timeouts_await_silence():
                    fall_silent()
                    await asyncio.wait_for(http.get(self.server.url), 0.05)
                held.cancel()

        asyncio.run(wait_behind())
        self.assertEqual(self.results(), [])

    def test_queued_calls_keep_their_workers(self):
        def get(path):
            with contextlib.suppress(breakerd.Rejected):
                return session.get(self.server.url + path).status_code

        self.hide_hangs()
        client, session = breakerd.Client(self.agent().socket, PATIENCE, workers=4), requests.Session()
        self.addCleanup(client.close)
        session.trust_env = False
        session.mount("http://", BreakerAdapter(client, pool_maxsize=1, pool_block=True))
        self.assertEqual([get("/") for _ in range(30)], [200] * 30)
        with session, ThreadPoolExecutor(4) as threads:
            calls = [threads.submit(get, "/held") for _ in range(4)]
            wait_for("a rejection", lambda: any(call.done() for call in calls))
            self.server.is_released.set()
        self.assertEqual({call.result() for call in calls}, {200, None})
