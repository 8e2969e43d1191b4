"""The option `balance` retires connections."""

import asyncio
import io
import os

import httpx
import requests
import urllib3

from breakerd.balance import balancing, upstreams
from breakerd_httpx import guard

from ..comparison import copied
from ..pods import A, PodStage, for_each_client
from ..silence import timeouts_await_silence
from ..stage import wait_for


class Retiring:
    def test_a_5xx_or_429_retires_and_its_body_is_readable(self):
        self.assertEqual(self.connections(self.caller(), 200, 404, 429, 500, 302, 503), [0, 0, 0, 1, 2, 2])
        wait_for("all connections to close", lambda: not self.pods.open)
        self.assertEqual(len(self.fake.outcomes(self.name)), 6)

    def test_nothing_is_retired_without_the_option(self):
        self.assertEqual(self.connections(self.caller(balance=False), 500, 200), [0, 0])

    def test_a_timeout_retires(self):
        http = self.caller()
        for path in ("hang", "stall"):
            before = self.connections(http, 200)
            error = requests.RequestException if self.library is requests else self.library.TimeoutException
            with self.assertRaises(error), timeouts_await_silence():
                self.get(http, path, timeout=0.05)
            self.assertNotEqual(self.connections(http, 200), before)

    def test_adapters_share_their_tokens(self):
        self.patch(upstreams, TOKENS_PER_SECOND=0)
        self.assertEqual(self.connections(self.caller(), *[500] * 12), [*range(11), 10])
        self.assertEqual(self.connections(self.caller(), 500, 500), [11, 11])

    def test_age_needs_no_token(self):
        self.patch(upstreams, TOKENS_MAX=0)
        self.patch(balancing, AGE_MIN=0, AGE_MAX=0)
        self.assertEqual(self.connections(self.caller(limit=1), 200, 200, 200), [0, 1, 2])

    def test_a_request_through_a_proxy_is_only_guarded(self):
        http = self.caller(proxy=f"http://{A}:{self.pods.port}")
        with self.assertLogs("breakerd") as logs:
            self.assertEqual([self.get(http, 500, origin="http://api.test").json()["connection"] for _ in "12"], [0, 0])
        self.assertEqual(["proxy" in line for line in logs.output], [True])
        self.assertNotIn("api.test", self.pods.lookups)


class Multiplexing:
    def connections_beside_a_download(self, http):
        download = self.finish(http.send(http.build_request("GET", f"https://{self.name}/stall"), stream=True))
        connections = self.connections(http, 500, 200)
        self.pods.release()
        self.finish(download.aread() if self.is_async else download.read())
        wait_for("the connection to close", lambda: download.json()["connection"] not in self.pods.open)
        return connections

    def test_a_retired_connection_finishes_its_calls(self):
        self.assertEqual(self.connections_beside_a_download(self.caller()), [0, 1])

    def test_a_full_pool_keeps_using_a_busy_connection(self):
        self.assertEqual(self.connections_beside_a_download(self.caller(limit=1)), [0, 0])

    def test_a_second_guard_adds_the_option(self):
        http = self.caller(balance=False)
        self.get(http)
        self.assertEqual(self.connections(guard(http, self.fake, balance=True), 500, 200), [0, 1])


class Cancelling:
    def test_a_cancellation_retires_only_beyond_the_baseline(self):
        # A further connection might open before or after the cancellation.
        self.patch("breakerd_httpx.lanes", LANES_MAX=1)
        http = self.caller()
        self.get(http)
        for is_hang in (False, True):
            self.patch(upstreams.Upstream, is_hang=lambda *_, answer=is_hang: answer)
            self.pods.held.clear()
            call = asyncio.run_coroutine_threadsafe(http.get(f"https://{self.name}/hang", timeout=None), self.loop)
            wait_for("the request", lambda: self.pods.held)
            # A cancellation in the middle of a write would break the connection.
            self.get(http)
            call.cancel()
            wait_for("its end", lambda: self.fake.outcomes(self.name)[-1].result == "abandoned")
            self.assertEqual(self.connections(http, 200), [int(is_hang)])


class Adapters(PodStage):
    def test_each_retry_gets_a_new_connection(self):
        retry = urllib3.Retry(2, status_forcelist=[500], raise_on_status=False)
        self.assertEqual(self.connections(self.caller(limit=1, max_retries=retry), 500, 200), [2, 3])

    def test_a_pickle_keeps_the_option(self):
        self.get(http := self.caller())
        with copied(http) as copy:
            self.assertEqual(self.connections(copy, 500, 500), [1, 2])

    def test_a_forked_child_retires(self):
        self.get(http := self.caller(), 500)
        wait_for("the server to hold no lock", lambda: not self.pods.open)
        if not (child := os.fork()):
            try:
                os._exit(self.connections(http, 500, 200, 200) != [1, 2, 2])
            finally:
                os._exit(2)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_a_mock_is_only_guarded(self):
        self.patch(requests.adapters.HTTPAdapter, send=lambda adapter, request, *_, **__: adapter.build_response(request, raw))
        raw, transport = urllib3.HTTPResponse(io.BytesIO(), status=500), httpx.MockTransport(lambda _: httpx.Response(500))
        for http in (self.caller(), guard(httpx.Client(transport=transport), self.fake, balance=True)):
            with self.assertLogs("breakerd") as logs:
                self.assertEqual([self.get(http).status_code for _ in "12"], [500, 500])
            self.assertEqual(len(logs.output), 1)


globals().update(for_each_client(Retiring))
globals().update(for_each_client(Multiplexing, is_http2=[True]))
globals().update(for_each_client(Cancelling, is_async=[True], is_http2=[True]))
