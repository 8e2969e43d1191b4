"""With `balance`, the parallel calls of an async client use several HTTP/2 connections."""

import asyncio
import socket
import ssl

import anyio

from breakerd.choose.weights import Standing, Weights
from breakerd_httpx import guard

from ..pods import IPS, A, B, C, for_each_client, tls_context
from ..silence import fall_silent, timeouts_await_silence
from ..stage import PATIENCE, wait_for


class Lanes:
    def setUp(self):
        super().setUp()
        self.arrivals, usual = [], self.pods.respond

        def respond(path, seen, begin, finish):
            if not path.endswith("wait"):
                usual(path, seen, begin, finish)
                return
            self.arrivals.append(seen)
            self.pods.held.append(lambda: (begin("200", []), finish(b"")))

        self.patch(self.pods, respond=respond)

    def overlap(self, http, connections, **options):
        """Makes calls that wait for their headers until they use this many connections, and then ten more."""

        def call():
            calls.append(asyncio.run_coroutine_threadsafe(http.get(url, timeout=PATIENCE, **options), self.loop))
            wait_for("the request", lambda: len(self.pods.held) == len(calls))
            return len({seen["connection"] for seen in self.arrivals}) >= connections

        calls, url = [], f"https://{self.name}/wait"
        wait_for("the calls to spread", call)
        for _ in range(10):
            call()
        self.pods.release()
        self.assertEqual({each.result().status_code for each in calls}, {200})
        self.assertEqual([outcome.result for outcome in self.fake.outcomes(self.name)], ["success"] * len(calls))

    def test_one_address_gets_a_few_connections_and_then_one(self):
        self.overlap(http := self.caller(), 6)
        self.assertEqual(len(self.pods.accepted), 6)
        self.assertEqual(len(set(self.connections(http, 200, 200, 200))), 1)

    def test_half_of_the_pool_is_left_to_other_names(self):
        self.overlap(self.caller(limit=4), 2)
        self.assertEqual(len(self.pods.accepted), 2)

    def test_each_usable_address_gets_one(self):
        self.pods.answer = IPS
        self.fake._weights = lambda *_: (Weights({f"{C}:{self.pods.port}": Standing(1e-9)}), None)
        self.overlap(self.caller(), 2)
        self.assertEqual(sorted(self.pods.accepted), [A, B])

    def test_one_that_the_server_has_closed_gets_no_call(self):
        lines, serve = {}, self.pods.serve_http2
        self.patch(self.pods, serve_http2=lambda line, seen: serve(lines.setdefault(seen["connection"], line), seen))
        self.overlap(http := self.caller(limit=4), 2)
        socket.socket.shutdown(lines[0], socket.SHUT_RDWR)
        wait_for("the server to close it", lambda: 0 not in self.pods.open)
        with timeouts_await_silence():
            fall_silent()
            self.assertEqual(self.connections(http, 200), [1])

    def test_streams_add_none(self):
        http = self.caller()
        for _ in range(5):
            self.finish(http.send(http.build_request("GET", f"https://{self.name}/stall"), stream=True))
        self.assertEqual(len(self.pods.accepted), 1)

    def test_a_silent_address_affects_no_call_or_trace(self):
        async def trace(event, _):
            events.append(event)

        events, usual = [], self.pods.respond
        self.patch(self.pods, respond=lambda *args: (self.pods.frozen.add(A), usual(*args)))
        self.overlap(http := self.caller(), 1, extensions={"trace": trace})
        self.assertEqual(events.count("connection.connect_tcp.started"), 1)
        wait_for("a further connection", lambda: self.pods.stalled)
        self.assertIn(len(self.pods.accepted), range(2, 7))
        self.finish(http.aclose())
        wait_for("all connections to close", lambda: not self.pods.open)

    def test_trio_spreads_too(self):
        async def call_in_parallel():
            inner = self.library.AsyncClient(http2=True, verify=tls_context(ssl.PROTOCOL_TLS_CLIENT), timeout=PATIENCE)
            async with guard(inner, self.fake, balance=True) as http, anyio.create_task_group() as tasks:
                with anyio.fail_after(PATIENCE):
                    while len({seen["connection"] for seen in self.arrivals}) < 3:
                        calls = len(self.pods.held)
                        tasks.start_soon(http.get, f"https://{self.name}/wait")
                        await anyio.to_thread.run_sync(wait_for, "the request", lambda calls=calls: len(self.pods.held) > calls)
                self.pods.release()

        anyio.run(call_in_parallel, backend="trio")
        self.assertEqual({outcome.result for outcome in self.fake.outcomes(self.name)}, {"success"})


globals().update(for_each_client(Lanes, is_async=[True], is_http2=[True]))
