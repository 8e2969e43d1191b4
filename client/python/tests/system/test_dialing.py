"""The option `balance` chooses the addresses of connections."""

import asyncio
import functools
import re
import socket
import ssl
from unittest import mock

import anyio
import httpcore
import httpcore2
import httpx
import httpx2
import requests
import urllib3

import breakerd
from breakerd.balance import balancing, dialing, upstreams
from breakerd.balance.weighing import Weighing
from breakerd.choose.weights import Standing, Weights
from breakerd_httpx import AsyncBreakerTransport, BreakerTransport

from ..pods import IPS, A, B, PodStage, for_each_client, tls_context
from ..silence import timeouts_await_silence
from ..stage import PATIENCE, wait_for

REFUSING = ["127.0.0.5", "127.0.0.6"]


class Addresses:
    def setUp(self):
        super().setUp()
        self.pods.answer = IPS

    def in_order(self, *answer):
        self.pods.answer = answer
        self.patch(Weighing, pick=lambda _, eligible: next(iter(eligible)))

    def weigh(self, weights, spread=0):
        standings = {f"{ip}:{self.pods.port}": Standing(weight) for ip, weight in weights.items()}
        self.fake._weights = lambda *_: (Weights(standings, spread=spread), None)

    def ip(self, http, path=200, **options):
        return self.get(http, path, **options).json()["ip"]

    def failures(self, *ips):
        return [self.fake._instances_of(self.name).get(f"{ip}:{self.pods.port}").failures for ip in ips]


class Dialing(Addresses):
    def test_both_sides_see_the_same_as_without_the_option(self):
        def observe(http):
            response = self.get(http, 302)
            return {**response.json(), "ip": None, "connection": None, "url": response.url, "cookies": dict(http.cookies)}

        self.assertEqual(seen := observe(self.caller()), observe(self.caller(balance=False)))
        self.assertEqual((seen["sni"], seen["alpn"] == "h2", seen["cookies"]), ("api.test", self.is_http2, {"a": "b"}))
        self.assertEqual(self.pods.lookups, ["api.test"] * 2)

    def test_errors_are_those_without_the_option(self):
        def observe(balance, **options):
            with self.assertRaises(Exception) as caught:
                self.get(self.caller(balance=balance), **options)
            return type(caught.exception), re.sub(r"0x\w+", "", str(caught.exception))

        self.assertEqual(observe(True, origin="https://wrong.test"), observe(False, origin="https://wrong.test"))
        self.assertEqual(len(self.pods.accepted), 2)
        for self.pods.answer in (REFUSING, []):
            self.assertEqual(observe(True), observe(False))
            self.assertEqual(*self.fake.outcomes(self.name)[-2:])
        self.pods.answer = self.pods.frozen = IPS
        self.assertEqual(observe(True, timeout=0.1)[0], observe(False, timeout=0.1)[0])

    def test_names_share_no_connection(self):
        self.get(http := self.caller())
        self.assertEqual(self.get(http, origin="https://other.test").json()["sni"], "other.test")

    def test_a_refusal_counts_only_for_its_address(self):
        self.in_order(*REFUSING, B)
        self.assertEqual(self.ip(self.caller(), origin="http://api.test"), B)
        self.assertEqual((self.failures(*REFUSING, B), self.fake.outcomes(self.name)), ([1, 1, 0], [("success", None)]))

    def test_a_stalled_handshake_fails_over(self):
        self.in_order(A, B)
        self.fail_over_after(0.05)
        self.pods.frozen = {A}
        # A silent address counts only if it has waited longer than the one that connects.
        self.patch(dialing, monotonic=lambda: min(len(self.pods.stalled), 1))
        with timeouts_await_silence():
            self.assertEqual((self.ip(self.caller(), 500), self.failures(A)), (B, [1]))
        wait_for("all sockets to close", lambda: not self.pods.open)

    def test_one_address_needs_no_weights(self):
        self.pods.answer, self.fake._weights = [A, A], None
        self.assertEqual(self.connections(http := self.caller(), 200, 200), [0, 0])
        self.assertEqual(self.ip(http, origin=f"http://{B}"), B)

    def test_calls_leave_only_a_clear_outlier(self):
        first = self.ip(http := self.caller())
        for weights, spread in (({first: 0.25}, 0), ({first: 0.01}, 0.1), *((dict.fromkeys(IPS, low), 0) for low in (0.1, 0))):
            self.weigh(weights, spread)
            self.assertEqual(self.connections(http, 200), [0])
        self.weigh({first: 1e-9})
        self.assertNotEqual(self.ip(http), first)

    def test_a_new_connection_to_an_outlier_gets_one_call(self):
        self.in_order(A, B)
        self.weigh({A: 0.01})
        self.assertEqual(self.connections(self.caller(), 200, 200), [0, 1])

    def test_only_a_forced_open_address_is_left_without_a_token(self):
        self.patch(upstreams, TOKENS_MAX=0)
        self.weigh(dict.fromkeys(IPS, 0))
        first = self.ip(http := self.caller())
        for weight in (1e-9, 0):
            self.weigh({first: weight})
            self.assertEqual(self.ip(http) == first, bool(weight))

    def test_a_patched_dialer_sees_the_name(self):
        blocking = {requests: urllib3.util.connection, httpx: socket, httpx2: httpcore2._backends.sync}
        module = anyio if self.is_async else blocking[self.library]
        name = "connect_tcp" if self.is_async else "create_connection"
        spy = mock.Mock(side_effect=getattr(module, name))
        self.patch(module, **{name: functools.wraps(spy.side_effect)(lambda *args, **options: spy(*args, **options))})
        with self.assertLogs("breakerd") as logs:
            self.assertEqual(self.connections(self.caller(), 500, 200), [0, 1])
        self.assertEqual((["api.test" in str(call) for call in spy.call_args_list], len(logs.output)), ([True, True], 1))

    def test_the_agent_names_a_sick_address(self):
        self.patch(balancing, AGE_MIN=0, AGE_MAX=0)
        agent, calls, self.pods.sick = self.agent("failure_threshold: 1000"), [], {A}
        http = self.caller(client := self.client(agent))

        def is_named():
            calls.extend(self.ip(http, origin="http://api.test") for _ in range(10))
            return f"{self.name}/{A}:{self.pods.port}" in str(agent.ask("explain", self.name))

        wait_for("an outlier", is_named)
        self.flush(client)
        status = agent.service(self.name)
        # The failures of one instance among healthy ones stay out of the service's window.
        successes = status["window"]["total"] - status["window"]["failed"]
        self.assertEqual((status["granted"], successes), (len(calls), len(calls) - calls.count(A)))


class Adapters(Addresses, PodStage):
    def test_it_works_without_an_agent(self):
        self.pods.sick = {A}
        http = self.caller(breakerd.Client("/nonexistent/agent.sock"))
        self.assertLessEqual([self.ip(http) for _ in range(5)].count(A), 1)

    def test_the_family_that_connects_is_kept_until_all_fail(self):
        self.in_order("::1", A)
        http, upstream = self.caller(), self.fake._upstreams.opening("api.test", self.pods.port)
        with mock.patch.object(dialing.Address, "connect", autospec=True, side_effect=dialing.Address.connect) as spy:
            self.connections(http, 500, 500)
        self.assertEqual([call.args[0].sockaddr[0] for call in spy.call_args_list], ["::1", A, A])
        self.pods.answer = REFUSING
        self.assertRaises(requests.ConnectionError, self.get, http)
        self.assertIsNone(upstream.family)

    def test_simultaneous_connections_spread(self):
        route = mock.Mock(trail=None, detour=None, weighing=functools.partial(Weighing, self.fake, "api"))
        answer = [(socket.AF_INET6, 0, 0, "", (ip, 80, 0, 0)) for ip in ("::2", "::3")]
        dials = [dialing.Dial(route, upstreams.Upstream("api.test", 80), answer, None) for _ in range(20)]
        self.assertEqual([dial.begin().name for dial in dials].count("[::2]:80"), 10)

    def test_own_pools_and_backends_only_have_their_connections_retired(self):
        session, transport = self.caller(), httpx.HTTPTransport(tls_context(ssl.PROTOCOL_TLS_CLIENT))
        own_pool = type("Pool", (urllib3.HTTPSConnectionPool,), {})
        session.adapters["https://"].poolmanager.pool_classes_by_scheme = {"https": own_pool}
        transport._pool._network_backend = type("Backend", (httpcore.SyncBackend,), {})()
        for http in (session, httpx.Client(transport=BreakerTransport(self.fake, transport, balance=True))):
            with self.assertLogs("breakerd"):
                self.connections(http, 500, 500)
        self.assertEqual(self.pods.accepted, [A] * 4)

    def test_a_unix_socket_is_not_bypassed(self):
        transport = BreakerTransport(self.fake, httpx.HTTPTransport(uds="/nonexistent/api.sock"), balance=True)
        with self.assertLogs("breakerd"):
            self.assertRaises(httpx.ConnectError, self.get, httpx.Client(transport=transport))
        self.assertEqual(self.pods.lookups, [])

    def test_a_transports_retries_resolve_again(self):
        self.pods.answer = REFUSING
        http = httpx.Client(transport=BreakerTransport(self.fake, httpx.HTTPTransport(retries=1), balance=True))
        self.assertRaises(httpx.ConnectError, self.get, http)
        self.assertEqual((self.failures(*REFUSING), len(self.pods.lookups)), ([2, 2], 2))

    def test_trio_fails_over(self):
        async def call(library):
            inner = library.AsyncHTTPTransport(tls_context(ssl.PROTOCOL_TLS_CLIENT))
            async with library.AsyncClient(
                timeout=PATIENCE, transport=AsyncBreakerTransport(self.fake, inner, balance=True)
            ) as http:
                return (await self.get(http)).json()["ip"]

        self.in_order(*REFUSING, A, B)
        self.fail_over_after(0.05)
        self.pods.frozen = {A}
        self.assertEqual([anyio.run(call, library, backend="trio") for library in (httpx, httpx2)], [B, B])


class Cancelling(Addresses):
    def test_a_cancelled_handshake_counts_and_closes(self):
        self.in_order(A, B)
        self.patch(dialing, STAGGER=0)
        self.pods.frozen = IPS
        call = asyncio.run_coroutine_threadsafe(self.caller().get(f"https://{self.name}", timeout=None), self.loop)
        wait_for("the handshake", lambda: self.pods.stalled)
        call.cancel()
        wait_for("its end", lambda: self.fake.outcomes(self.name) and not self.pods.open)
        self.assertEqual((self.failures(A, B), self.fake.outcomes(self.name)), ([1, 0], [("abandoned", None)]))


globals().update(for_each_client(Dialing))
globals().update(for_each_client(Cancelling, is_async=[True]))
