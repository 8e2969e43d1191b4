"""The adapter for aiohttp: rejections, the connector's queue, and `balance`."""

import asyncio
import contextlib
import io
import pickle
import socket
import ssl
import time
import unittest
from unittest import mock

import aiohttp

import breakerd
from breakerd.call import downloads
from breakerd.choose.weights import Subscription
from breakerd.outcome.results import SUCCESS
from breakerd.testing import FakeClient
from breakerd_aiohttp import BreakerConnector, BreakerMiddleware

from ..pods import IPS, A, B, C, Pods, tls_context
from ..silence import fall_silent, timeouts_await_silence
from ..stage import PATIENCE, Stage
from ..windows import HOUR
from .test_address_tests import weights_for

REFUSING = "127.0.0.5"
LAST_CHUNK = b"\r\n0\r\n\r\n"


class AiohttpStage(Stage, unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.pods, self.fake = Pods(), FakeClient()
        self.name = f"api.test:{self.pods.port}"
        self.addCleanup(self.pods.close)
        self.patch(mock.patch.object(socket, "getaddrinfo", self.pods.resolve))

    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)

    def patch(self, patch):
        self.addCleanup(patch.stop)
        return patch.start()

    def caller(self, client=None, *, balance=True, trust_env=False, **options):
        options |= {"ssl": tls_context(ssl.PROTOCOL_TLS_CLIENT), "resolver": aiohttp.ThreadedResolver()}
        http = aiohttp.ClientSession(
            f"https://{self.name}",
            connector=BreakerConnector(balance=balance, happy_eyeballs_delay=PATIENCE, **options),
            middlewares=[BreakerMiddleware(client or self.fake)],
            timeout=aiohttp.ClientTimeout(PATIENCE),
            trust_env=trust_env,
        )
        self.addAsyncCleanup(http.close)
        return http

    async def get(self, http, path="200", **options):
        async with http.get(path, **options) as got:
            return await got.json(content_type=None)

    async def seen(self, field, http, *paths):
        return [(await self.get(http, path))[field] for path in paths]

    async def until(self, condition):
        async def poll():
            while not condition():  # noqa: ASYNC110 - the pods are other threads
                await asyncio.sleep(0.002)

        await asyncio.wait_for(poll(), PATIENCE)

    def results(self):
        return [outcome.result for outcome in self.fake.outcomes(self.name)]


class Guarding(AiohttpStage):
    async def test_a_rejection_is_a_connector_error_and_is_not_retried(self):
        self.fake.open_breaker(self.name)
        with self.assertRaises(aiohttp.ClientConnectorError) as caught:
            await self.get(self.caller())
        for error in (caught.exception, pickle.loads(pickle.dumps(caught.exception))):
            self.assertIsInstance(error, breakerd.Rejected)
            self.assertEqual((error.host, error.port, error.retry_after), ("api.test", self.pods.port, 30))
            self.assertEqual(str(error), f"calls to {self.name} are rejected: opened by the test")
            self.assertIsInstance(error.os_error, OSError)
        self.assertEqual((self.fake.rejections(self.name), self.pods.accepted), (1, []))

    async def test_a_refused_connection_is_a_failure_to_connect(self):
        self.pods.answer = [REFUSING]
        with self.assertRaises(aiohttp.ClientConnectorError):
            await self.get(self.caller())
        self.assertEqual(self.fake.outcomes(self.name), [("failure", "connect")])

    async def test_a_call_under_a_guard_counts_once(self):
        guarded, http = self.fake.service(self.name).guard(self.get), self.caller()
        for path in ("200", "500", "302"):
            await guarded(http, path)
        self.assertEqual(self.results(), ["success", "failure", "success"])

    async def test_a_redirect_counts_once_although_aiohttp_reads_the_environment(self):
        self.patch(mock.patch.dict("os.environ", {"NETRC": "/dev/null"}, clear=True))
        self.patch(mock.patch("breakerd_aiohttp.sending.ENVIRONMENT_WAIT", PATIENCE))
        await self.get(self.caller(trust_env=True), "302")
        self.assertEqual(self.results(), ["success"])

    async def test_a_body_that_is_never_read_ends_its_call_when_it_has_arrived(self):
        response = await self.caller().get("stall")
        self.assertEqual(self.results(), [])
        await self.until(lambda: self.pods.held)
        self.pods.release()
        await self.until(self.results)
        self.assertEqual((self.results(), response.status), (["success"], 200))

    async def test_leaving_a_body_counts_as_a_hang_only_if_it_has_stalled(self):
        for stall_us in (HOUR * 10**6, 1):
            with mock.patch("breakerd.call.reading.STALL_MIN_US", stall_us):
                async with self.caller().get("stall"):
                    await asyncio.sleep(2 * downloads.POLL)
        self.assertEqual(self.results(), ["success", "abandoned"])

    async def test_the_policys_timeout_interrupts_a_request(self):
        client = self.client(agent := self.agent("timeout: 200ms"))
        self.by_page(client.service(self.name))
        with self.assertRaises(TimeoutError), timeouts_await_silence():
            await self.get(self.caller(client), "hang", timeout=aiohttp.ClientTimeout(None))
        await self.until(lambda: agent.service(self.name)["window"]["failed"] == 1)

    async def test_event_streams_that_keep_breaking_early_are_failures(self):
        async def serve(reader, writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n:\r\n")
            await is_open.wait()
            writer.close()

        async with await asyncio.start_server(serve, "127.0.0.1") as server:
            self.name, http = f"127.0.0.1:{server.sockets[0].getsockname()[1]}", self.caller()
            for _ in range(3):
                is_open = asyncio.Event()
                with self.assertRaises(aiohttp.ClientPayloadError):
                    async with http.get(f"http://{self.name}/") as got:
                        is_open.set()
                        await got.content.read()
        self.assertEqual(self.fake.outcomes(self.name), [("success", None), ("success", None), ("failure", "stream_broken")])


class Queue(AiohttpStage):
    async def occupied(self):
        """Returns a session whose only connection is busy, and the task that uses it."""
        self.enterContext(timeouts_await_silence())
        http = self.caller(balance=False, limit=1)
        task = asyncio.ensure_future(self.get(http, "hang"))
        self.addCleanup(task.cancel)
        await self.until(lambda: self.pods.held)
        return http, task

    async def test_giving_up_in_the_queue_is_no_timeout_of_the_service(self):
        http, _ = await self.occupied()
        for timeout in (aiohttp.ClientTimeout(connect=0.05), aiohttp.ClientTimeout(total=0.05)):
            with self.assertRaises(TimeoutError):
                await self.get(http, timeout=timeout)
        self.assertEqual(self.fake.outcomes(self.name), [("timeout", "pool_timeout")])

    async def test_the_wait_is_no_latency_and_excuses_a_timeout(self):
        record = self.patch(mock.patch.object(self.fake, "_record", wraps=self.fake._record))
        skipped = 0
        for module in ("permit", "http.exchange"):
            self.patch(mock.patch(f"breakerd.{module}.monotonic_ns", lambda: time.monotonic_ns() + skipped))
        http, first = await self.occupied()
        queued = asyncio.ensure_future(self.get(http, "hang", timeout=aiohttp.ClientTimeout(0.3)))
        await self.until(lambda: http.connector._waiters)
        skipped = HOUR * 10**9
        first.cancel()
        with self.assertRaises(TimeoutError):
            await queued
        self.assertEqual(self.results(), ["abandoned", "abandoned"])
        self.assertLess(record.call_args.args[1][1], PATIENCE * 10**6)


class Uploads(AiohttpStage):
    async def post(self, data, ending, answer=b"HTTP/1.1 204 OK\r\n\r\n", **options):
        """The server reads up to `ending`. Then it sends the answer and disconnects, or hangs if there is none."""

        async def serve(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):
                await reader.readuntil(ending)
                if answer is None:
                    fall_silent()
                    await reader.read()
                else:
                    writer.write(answer)

        async with await asyncio.start_server(serve, "127.0.0.1", limit=1 << 22) as server:
            self.name = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
            await self.caller().post(f"http://{self.name}/", data=data, **options)

    async def source(self, error=None, *, stalls=False):
        yield b"a"
        if error:
            raise error
        if stalls:
            fall_silent()
            await asyncio.Event().wait()

    async def test_only_a_short_upload_has_a_latency(self):
        record = self.patch(mock.patch.object(self.fake, "_record", wraps=self.fake._record))
        await self.post(io.BytesIO(b"a!"), b"!")
        await self.post(io.BytesIO(b"a" * (1 << 20) + b"!"), b"!")
        await self.post(self.source(), LAST_CHUNK)
        self.assertEqual([call.args[1][1] is not None for call in record.call_args_list], [True, False, False])

    async def test_cancelling_a_long_upload_does_not_count(self):
        with self.assertRaises(TimeoutError), timeouts_await_silence():
            await asyncio.wait_for(self.post(io.BytesIO(LAST_CHUNK * 200_000), LAST_CHUNK, None), 0.1)
        self.assertEqual(self.results(), [])

    async def test_a_long_upload_can_be_neither_overdue_nor_slow_at_its_address(self):
        async def source():
            watched.append(len(subscription.on_time))
            yield b""

        report = self.patch(mock.patch.object(Subscription, "report", autospec=True))
        self.pods.answer, watched, http = list(IPS), [], self.caller(self.client(self.agent()))
        await self.get(http)
        subscription = report.call_args.args[0]
        await (await http.post("200", data=source(), headers={"Content-Length": "0"})).read()
        self.assertEqual((watched, report.call_args.args[2][:2]), ([0], (SUCCESS, None)))

    async def test_upload_source_errors_are_not_counted(self):
        for source in (
            self.source(ConnectionResetError("the relayed client has left")),
            self.source(aiohttp.SocketTimeoutError()),
            self.source(stalls=True),
        ):
            with self.assertRaises((aiohttp.ClientError, TimeoutError)), timeouts_await_silence():
                await self.post(source, LAST_CHUNK, timeout=aiohttp.ClientTimeout(0.3))
            self.assertEqual(self.results(), [])

    async def test_a_service_that_does_not_answer_an_upload_counts(self):
        for data, answer, result in ((self.source(), b"", "failure"), (io.BytesIO(LAST_CHUNK * 200_000), None, "timeout")):
            with self.assertRaises(aiohttp.ClientError), timeouts_await_silence():
                await self.post(data, LAST_CHUNK, answer, timeout=aiohttp.ClientTimeout(sock_read=0.3))
            self.assertEqual(self.results(), [result])


class Balancing(AiohttpStage):
    async def test_only_a_bad_call_retires_its_connection(self):
        paths = "200", "404", "500", "200", "429", "200"
        self.assertEqual(await self.seen("connection", self.caller(), *paths), [0, 0, 0, 1, 1, 2])
        await self.until(lambda: self.pods.open == {2})
        self.assertEqual(await self.seen("connection", self.caller(balance=False), *paths), [3] * 6)

    async def test_a_retired_connection_delivers_its_body_and_no_queued_call_gets_it(self):
        http, self.pods.sick = self.caller(limit=1), {A}
        async with http.get("stall") as failed:
            queued = asyncio.ensure_future(self.get(http))
            await self.until(lambda: self.pods.held)
            self.pods.release()
            self.assertEqual((failed.status, (await failed.json(content_type=None))["connection"]), (500, 0))
        self.assertEqual((await queued)["connection"], 1)

    async def test_a_connection_through_a_proxy_is_kept(self):
        http, proxy = self.caller(), f"http://{A}:{self.pods.port}"
        with self.assertLogs("breakerd") as logged:
            seen = [(await self.get(http, "http://other.test/500", proxy=proxy))["connection"] for _ in range(2)]
        self.assertEqual((seen, len(logged.output)), ([0, 0], 1))

    async def test_weights_apply_to_each_connection_despite_the_dns_cache(self):
        self.pods.answer, http = list(IPS), self.caller(force_close=True)
        for ip in (A, B):
            self.fake.open_breaker(f"{self.name}/{ip}:{self.pods.port}")
        self.assertEqual(await self.seen("ip", http, *["200"] * 6), [C] * 6)
        self.assertEqual(self.pods.lookups.count("api.test"), 1)

    async def test_the_options_of_the_dns_cache_apply(self):
        for options, lookups in (
            ({}, 2),
            ({"ttl_dns_cache": None}, 2),
            ({"ttl_dns_cache": 0}, 3),
            ({"use_dns_cache": False}, 5),
        ):
            with self.subTest(options):
                self.pods.lookups, http = [], self.caller(force_close=True, **options)
                await asyncio.gather(*(self.get(http) for _ in range(3)))
                await self.get(http)
                http.connector.clear_dns_cache("api.test", self.pods.port)
                await self.get(http)
                self.assertEqual(self.pods.lookups.count("api.test"), lookups)

    async def test_an_address_that_refuses_loses_no_call_and_is_reported(self):
        self.pods.answer, http = [A, REFUSING], self.caller()
        self.fake.open_breaker(f"{self.name}/{A}:{self.pods.port}")
        self.assertEqual((await self.seen("ip", http, "200"), self.results()), ([A], ["success"]))
        self.assertEqual(self.fake._instances_of(self.name).get(f"{REFUSING}:{self.pods.port}").failures, 1)

    async def test_an_address_that_freezes_in_the_handshake_is_reported(self):
        self.pods.answer, self.pods.frozen = [A, B], {A}
        self.fake.open_breaker(f"{self.name}/{B}:{self.pods.port}")
        with self.assertRaises(TimeoutError), timeouts_await_silence():
            await self.get(self.caller(), timeout=aiohttp.ClientTimeout(1))
        self.assertEqual(self.fake._instances_of(self.name).get(f"{A}:{self.pods.port}").failures, 1)

    async def test_the_agent_learns_of_a_sick_address_and_calls_leave_it(self):
        agent, self.pods.answer = self.agent(), list(IPS)
        http = self.caller(client := self.client(agent))
        self.pods.sick = set(await self.seen("ip", http, "200"))
        ips = []
        for _ in range(30):
            ips += await self.seen("ip", http, "200")
            self.flush(client)
        self.assertEqual([ip in self.pods.sick for ip in ips[:2]], [True, False])
        self.assertLess(ips.count(ips[0]), 5)
        await self.until(lambda: f"{ips[0]}:{self.pods.port}" in str(agent.ask("status", self.name)))


class AddressTests(AiohttpStage):
    def setUp(self):
        super().setUp()
        self.fake._report_test, self.fake._report_lookup = self.tests, self.lookups = mock.Mock(), mock.Mock()
        self.pods.answer = [A, B]
        self.ask_for_test()

    def ask_for_test(self, *ips, out=(B, REFUSING)):
        self.fake._weights = weights_for(self.pods.port, out=out, to_test=ips)

    async def test_a_test_replaces_one_of_several_idle_connections(self):
        http = self.caller(limit=3)
        await asyncio.gather(*(self.get(http) for _ in range(3)))
        self.ask_for_test(B)
        self.assertEqual(await self.seen("ip", http, *["200"] * 8), [B] + [A] * 7)
        self.tests.assert_called_once_with(self.name, f"{B}:{self.pods.port}")
        self.assertEqual(self.pods.accepted, [A, A, A, B])
        await self.until(lambda: len(self.pods.open) == 2)

    async def test_the_first_connection_can_be_a_test(self):
        self.ask_for_test(B)
        self.assertEqual(await self.seen("ip", self.caller(), *["200"] * 3), [B, A, A])

    async def test_an_address_that_is_not_out_is_tested_after_ten_calls(self):
        await self.get(http := self.caller())
        self.ask_for_test(B, out=())
        self.assertEqual(await self.seen("ip", http, *["200"] * 11), [A] * 10 + [B])

    async def test_a_full_pool_leaves_the_test_to_others(self):
        http = self.caller(limit=1)
        async with http.get("stall") as busy:
            self.ask_for_test(B)
            queued = asyncio.ensure_future(self.get(http))
            await self.until(lambda: self.pods.held and http.connector._waiters)
            self.pods.release()
            await busy.read()
        self.assertEqual(((await queued)["ip"], self.tests.called), (A, False))

    async def test_a_refused_test_is_reported_and_loses_no_call(self):
        self.pods.answer = [A, REFUSING]
        await self.get(http := self.caller())
        self.ask_for_test(REFUSING)
        self.assertEqual(await self.seen("ip", http, "200"), [A])
        self.assertEqual(self.fake._instances_of(self.name).get(f"{REFUSING}:{self.pods.port}").failures, 1)

    async def test_an_answer_is_reported_unless_it_is_from_the_cache(self):
        self.pods.answer = [A]
        await self.get(http := self.caller(force_close=True))
        self.lookups.assert_called_with(self.name, self.name, (f"{A}:{self.pods.port}",))
        self.lookups.reset_mock()
        await self.get(http)
        self.lookups.assert_not_called()
