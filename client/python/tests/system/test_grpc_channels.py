"""Guarded channels of `grpc` and `grpc.aio`, with a real server."""

import asyncio
import functools
import itertools
import threading
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest import mock

import grpc

import breakerd
from breakerd.testing import FakeClient
from breakerd_grpc import guard, reachable
from breakerd_grpc.reports import StreamReport

from ..grpc_stage import KINDS, STOCK, GrpcStage, Stock
from ..stage import PATIENCE, Agent
from ..windows import HOUR

UNARY, GET = "unary_unary", f"/{STOCK}/unary_unary"
ESTABLISHED_AFTER = "breakerd.call.streams.ESTABLISHED_AFTER"


def is_awaited(report: StreamReport) -> bool:
    """Returns whether the caller has sent everything, and waits for a message."""
    return not report.is_uploading and (report._has_one_reply or report._is_receiving)


class BothApis:
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.fake = FakeClient()
        self.channel = guard(self.plain, self.fake)

    def stop_clock(self) -> Any:
        """Stops the clock by which the library sees that a deadline has passed, and returns it."""
        return self.enterContext(mock.patch("breakerd.base.deadlines.monotonic", return_value=0))

    def results(self, service: str = STOCK) -> list[str]:
        return [outcome.result for outcome in self.fake.outcomes(service)]

    async def waiting_channel(self) -> tuple[Agent, Any, Any]:
        """Returns a channel whose calls wait until a call that holds the only slot is cancelled."""
        agent = self.agent("max_concurrent: 1")
        self.real = self.client(agent)
        channel = guard(self.plain, self.real, wait=PATIENCE)
        holder = await self.start(channel, UNARY, b"hang")
        await self.until("the request", lambda: self.stock.requests)
        return agent, channel, holder

    async def test_calls_look_as_on_an_unguarded_channel(self) -> None:
        async def observe(channel: Any, kind: str, request: bytes) -> list[Any]:
            call, done = await self.start(channel, kind, request, metadata=[("echo", "1")]), []
            call.add_done_callback(done.append)
            seen = [request == b"hang" and call.cancel(), await self.finish(call, kind), 0 < call.time_remaining() <= PATIENCE]
            seen += [await self.do(call.code), await self.do(call.details), tuple(await self.do(call.trailing_metadata) or ())]
            seen += [await self.until("the callback", lambda: done) == [call], call.done(), call.cancelled(), call.cancel()]
            return [*seen, isinstance(call, self.api.Call), [name for name in dir(call) if not name.startswith("_")]]

        for kind, request in itertools.product(KINDS, (b"reply reply", b"NOT_FOUND", b"hang")):
            with self.subTest(kind=kind, request=request):
                self.assertEqual(await observe(self.channel, kind, request), await observe(self.plain, kind, request))

    async def test_a_status_is_reported_before_the_caller_sees_it(self) -> None:
        cases = {
            b"reply": ("success", None),
            b"reply UNAVAILABLE": ("failure", "grpc_14"),
            b"RESOURCE_EXHAUSTED": ("throttled", "grpc_8"),
            b"DEADLINE_EXCEEDED": ("timeout", None),
            b"NOT_FOUND": ("ignored", None),
        }
        for count, (kind, request) in enumerate(itertools.product(KINDS, cases)):
            await self.status(self.channel, kind, request)
            self.assertEqual(self.fake.outcomes(STOCK)[count:], [cases[request]], kind)

    async def test_a_stream_that_its_server_cancels_is_a_success_only_after_a_message(self) -> None:
        for request in (b"CANCELLED", b"reply CANCELLED") * 50:
            self.assertEqual(await self.status(self.channel, "unary_stream", request), "CANCELLED")
        self.assertEqual(self.results(), ["abandoned", "success"] * 50)

    async def test_a_rejection_is_unavailable_and_no_failure_of_an_outer_guard(self) -> None:
        self.fake.open_breaker(STOCK)
        for kind in KINDS:
            call = await self.start(self.channel, kind, b"reply")
            self.fake.service("outer").call(lambda call: call, call)
            self.assertEqual(await self.finish(call, kind), ("UNAVAILABLE", []))
            self.assertIsInstance(self.error.__cause__, breakerd.Rejected)
            self.assertEqual(await self.do(call.details), str(self.error.__cause__))
            self.fake.service("outer").acquire().failure(self.error)
        self.assertEqual((self.stock.requests, self.results(), self.results("outer")), ([], [], []))

    async def test_a_hang_is_a_timeout_or_abandoned(self) -> None:
        self.stop_clock()
        silent = guard(self.silent_channel(), self.fake)
        for kind in KINDS:
            self.assertEqual(await self.status(silent, kind, b"hang", 0.1), "DEADLINE_EXCEEDED")
        for count, kind in enumerate(KINDS[:2]):
            call = await self.start(self.channel, kind, b"hang hang")
            await self.until("the request", lambda count=count: self.stock.requests.count(b"hang hang") > count)
            call.cancel()
        self.assertEqual(self.results(), ["timeout"] * 4 + ["abandoned"] * 2)

    async def test_a_deadline_that_finds_the_caller_of_a_stream_waiting_is_a_timeout(self) -> None:
        clock = self.stop_clock()
        follow = self.enterContext(mock.patch.object(StreamReport, "follow", autospec=True, side_effect=StreamReport.follow))
        for count, kind in enumerate(KINDS[1:]):
            status = asyncio.ensure_future(self.status(self.channel, kind, b"hold DEADLINE_EXCEEDED"))
            await self.until("the wait", lambda count=count: follow.call_count > count and is_awaited(follow.call_args.args[0]))
            clock.return_value += PATIENCE
            self.stock.releases.release()
            self.assertEqual(await status, "DEADLINE_EXCEEDED")
        self.assertEqual(self.results(), ["timeout"] * 3)

    async def test_a_stream_that_stays_open_or_that_its_reader_leaves_is_a_success(self) -> None:
        clock = self.stop_clock()
        with mock.patch(ESTABLISHED_AFTER, 0.01):
            unread = await self.start(self.channel, "unary_stream", b"reply hang")
            await self.until("the success", self.results)
        self.assertTrue(unread.cancel())
        cancelled = await self.start(self.channel, "unary_stream", b"reply hang")
        await self.read(cancelled)
        cancelled.cancel()
        expired = await self.start(self.channel, "unary_stream", b"reply hold DEADLINE_EXCEEDED")
        await self.read(expired)
        clock.return_value += PATIENCE
        self.stock.releases.release()
        await self.until("the deadline", lambda: self.results()[2:])
        self.assertEqual(self.results(), ["success"] * 3)

    async def test_the_callers_own_errors_are_not_failures(self) -> None:
        self.assertEqual(await self.status(self.channel, UNARY, b"reply", 0), "DEADLINE_EXCEEDED")
        self.assertNotEqual(await self.status(self.channel, "stream_unary", map(int, ["invalid"])), "OK")
        with self.assertRaises((TypeError, ValueError)):
            await self.finish(await self.start(self.channel, UNARY, b"reply", metadata=[("echo", 1)]), UNARY)
        self.assertEqual(await self.status(self.channel, UNARY, bytes(2000)), "RESOURCE_EXHAUSTED")
        self.assertEqual(self.results(), ["ignored"])

    async def test_a_cancelled_upload_does_not_count(self) -> None:
        is_idle, has_ended = threading.Event(), threading.Event()
        self.addCleanup(has_ended.set)

        def source() -> Iterator[bytes]:
            yield b"reply"
            is_idle.set()
            has_ended.wait()

        async def async_source() -> AsyncIterator[bytes]:
            yield b"reply"
            is_idle.set()
            await asyncio.Future()

        call = await self.start(self.channel, "stream_unary", source() if self.api is grpc else async_source())
        await self.until("the upload", is_idle.is_set)
        self.assertEqual((call.cancel(), self.results()), (True, []))

    async def test_nested_guards_count_once(self) -> None:
        for kind, request in itertools.product(KINDS, (b"reply", b"INTERNAL")):
            await self.fake.service(STOCK).call(self.status, guard(self.channel, self.fake), kind, request)
        self.assertEqual(self.results(), ["success", "failure"] * 4)

    async def test_the_key_names_the_service_unless_it_is_invalid(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        for key in (lambda method: method[1:], lambda _: "no name", int):
            self.assertEqual(await self.status(guard(self.plain, client, key), UNARY, b"reply"), "OK")
        self.flush(client)
        self.assertEqual([agent.service(name)["window"]["total"] for name in (GET[1:], STOCK)], [1, 3])

    async def test_the_policys_timeout_ends_only_unary_calls(self) -> None:
        channel = guard(self.silent_channel(), self.client(self.agent("timeout: 100ms")))
        stream = await self.start(channel, "unary_stream", b"hang")
        for _ in range(2):
            call = await self.start(channel, UNARY, b"hang", HOUR)
            self.assertEqual(await self.finish(call, UNARY), ("DEADLINE_EXCEEDED", []))
        self.assertTrue(stream.cancel())

    async def test_waiting_calls_return_at_once_and_are_sent_in_order(self) -> None:
        _, channel, holder = await self.waiting_channel()
        requests = [b"reply " * count for count in range(1, 5)]
        calls = [await self.start(channel, kind, request) for kind, request in zip(KINDS, requests, strict=True)]
        self.assertFalse(any(call.done() for call in calls))
        holder.cancel()
        results = await asyncio.gather(*map(self.finish, calls, KINDS, strict=True))
        self.assertEqual([status for status, _ in results], ["OK"] * 4)
        self.assertEqual(self.stock.requests, [b"hang", *requests])

    async def test_a_waiting_call_keeps_its_message(self) -> None:
        _, channel, holder = await self.waiting_channel()
        call = await self.start(channel, UNARY, message := bytearray(b"reply"))
        await asyncio.sleep(0)
        message[:] = b"INTERNAL"
        holder.cancel()
        self.assertEqual(await self.finish(call, UNARY), ("OK", [b"tea"]))

    async def test_a_call_keeps_its_metadata(self) -> None:
        _, waiting, holder = await self.waiting_channel()
        calls = []
        for channel in (self.plain, self.channel, waiting):
            calls.append(await self.start(channel, UNARY, b"reply", metadata=(pairs := [("echo", "1")])))
            pairs[0] = ("echo", "2")
            calls.append(await self.start(channel, UNARY, b"reply", metadata=(mapping := grpc.aio.Metadata(("echo", "1")))))
            mapping["echo"] = "2"
        holder.cancel()
        self.assertEqual([tuple(await self.do(call.trailing_metadata)) for call in calls], [(("echo", "1"),)] * 6)

    async def test_a_deadline_a_cancellation_and_closing_end_a_wait(self) -> None:
        agent, channel, holder = await self.waiting_channel()
        for kind in KINDS:
            call = await self.start(channel, kind, b"reply")
            self.assertEqual(await self.status(channel, kind, b"reply", 0.05), "DEADLINE_EXCEEDED")
            self.assertEqual((call.cancel(), call.cancelled(), await self.finish(call, kind)), (True, True, ("CANCELLED", [])))
        await self.until("an empty queue", lambda: not self.real._queues.has_calls())
        self.assertEqual(await self.status(guard(self.plain, self.real, wait=0.05), UNARY, b"reply"), "UNAVAILABLE")
        self.assertEqual(self.error.__cause__.code, "max_concurrent")
        self.assertEqual((agent.service(STOCK)["window"]["total"], holder.done()), (0, False))
        call = await self.start(channel, UNARY, b"reply")
        await self.do(channel.close)
        self.assertEqual((await self.finish(call, UNARY), self.stock.requests), (("CANCELLED", []), [b"hang"]))

    async def test_choosing_among_channels_avoids_a_failing_server(self) -> None:
        agent, sick = self.agent(), self.new_stock()
        client, sick.is_down = self.client(agent), True
        addresses = [self.stock.address, sick.address]
        stubs = {address: guard(await self.connect(address), client).unary_unary(GET) for address in addresses}
        choose, failures = functools.partial(client.service(STOCK).choose, stubs), 0

        def get(address: str) -> Any:
            return stubs[address](b"reply", timeout=PATIENCE)

        async def get_async(address: str) -> Any:
            return await get(address)

        for _ in range(100):
            try:
                await self.do(lambda: choose(get if self.api is grpc else get_async))
            except grpc.RpcError:
                failures += 1
            self.flush(client)
        self.assertIn(failures, range(1, 30))
        # The agent leaves out the failures that it attributes to one instance.
        self.assertIn(agent.service(STOCK)["window"]["total"], range(100 - failures, 101))
        self.assertEqual(client.counters.granted, 100)

    async def test_choosing_skips_a_stopped_server_until_it_is_back(self) -> None:
        client, stopped = self.client(self.agent()), self.new_stock()
        addresses = [self.stock.address, stopped.address]
        channels = {address: guard(await self.connect(address), client) for address in addresses}

        def get(address: str) -> Any:
            return channels[address].unary_unary(GET)(b"reply", timeout=PATIENCE)

        async def get_async(address: str) -> Any:
            return await get(address)

        async def choose() -> Any:
            function = get if self.api is grpc else get_async
            return await self.do(lambda: client.service(STOCK).choose(reachable(channels), function))

        async def stop(stock: Stock, expected: list[str]) -> None:
            await asyncio.to_thread(stock.server.stop(None).wait)
            self.assertEqual(await self.status(channels[stock.address], UNARY, b"reply"), "UNAVAILABLE")
            await self.until("the failure to connect", lambda: reachable(channels) == expected)

        self.assertEqual(reachable(channels), addresses)
        await stop(stopped, [self.stock.address])
        self.assertEqual([await choose() for _ in range(30)], [b"tea"] * 30)

        await stop(self.stock, addresses)
        with self.assertRaises(grpc.RpcError) as caught:
            await choose()
        self.assertEqual((caught.exception.code().name, caught.exception.__cause__), ("UNAVAILABLE", None))

        restarted = self.new_stock(stopped.address)
        await self.until("the new connection", lambda: reachable(channels) == [stopped.address])
        self.assertEqual((await choose(), restarted.requests), (b"tea", [b"reply"]))

    async def test_only_open_and_guarded_channels_are_reachable(self) -> None:
        closed = guard(await self.connect(self.stock.address), self.fake)
        await self.do(closed.close)
        self.assertEqual(reachable({"closed": closed, "open": self.channel}), ["open"])
        self.assertRaises(TypeError, reachable, {"plain": self.plain})


class Blocking(BothApis, GrpcStage):
    def test_blocking_calls_work_with_an_interceptor(self) -> None:
        class Passing(grpc.UnaryUnaryClientInterceptor, grpc.StreamUnaryClientInterceptor):
            def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
                return continuation(details, request)

            intercept_stream_unary = intercept_unary_unary

        for channel in (
            grpc.intercept_channel(self.channel, Passing()),
            guard(grpc.intercept_channel(self.plain, Passing()), self.fake),
        ):
            self.fake.close_breaker(STOCK)
            reply, call = channel.unary_unary(GET).with_call(b"reply", PATIENCE, [("echo", "1")])
            self.assertEqual((reply, call.trailing_metadata()), (b"tea", (("echo", "1"),)))
            self.assertEqual(channel.stream_unary(f"/{STOCK}/stream_unary")(iter([b"reply"] * 2)), b"teatea")
            self.assertRaises(grpc.RpcError, channel.unary_unary(GET), b"INTERNAL")
            self.fake.open_breaker(STOCK)
            self.assertRaisesRegex(grpc.RpcError, "opened by the test", channel.unary_unary(GET), b"reply")
        self.assertEqual(self.results(), ["success", "success", "failure"] * 2)

    def traced_stream(self) -> Any:
        """Returns a method whose interceptor returns a generator, as OpenTelemetry's does."""

        class Tracing(grpc.UnaryStreamClientInterceptor):
            def intercept_unary_stream(self, continuation: Any, details: Any, request: Any) -> Any:
                yield from continuation(details, request)

        return guard(grpc.intercept_channel(self.plain, Tracing()), self.fake).unary_stream(f"/{STOCK}/unary_stream")

    def test_an_interceptors_generator_counts_by_its_end(self) -> None:
        method = functools.partial(self.fake.service("outer").call, self.traced_stream())
        self.assertEqual(list(method(b"reply reply")), [b"tea"] * 2)
        self.assertRaises(grpc.RpcError, list, method(b"reply INTERNAL"))
        self.assertRaises(grpc.RpcError, list, method(b"DEADLINE_EXCEEDED"))
        self.assertEqual([self.results(), self.results("outer")], [["success", "failure", "timeout"]] * 2)

    async def test_an_interceptors_generator_may_be_dropped_closed_or_kept(self) -> None:
        method = self.traced_stream()
        method(b"reply")
        self.assertEqual((self.stock.requests, self.results()), ([], []))
        next(method(b"reply hang"))
        self.assertEqual((self.results(), self.stock.has_ended.wait(PATIENCE)), (["success"], True))
        with mock.patch(ESTABLISHED_AFTER, 0.01):
            next(kept := method(b"reply hang"))
            await self.until("the success", lambda: self.results() == ["success"] * 2)
        kept.close()
        self.assertTrue(self.stock.has_ended.wait(PATIENCE))

    def test_a_dropped_stream_is_cancelled(self) -> None:
        plain, guarded = (channel.unary_stream(f"/{STOCK}/unary_stream") for channel in (self.plain, self.channel))
        for method in (plain, guarded, functools.partial(self.fake.service(STOCK).call, guarded)):
            next(method(b"reply hang"))
            self.assertTrue(self.stock.has_ended.wait(PATIENCE))


class Async(BothApis, GrpcStage):
    api = grpc.aio

    async def test_a_stream_can_be_written_and_read(self) -> None:
        for channel in (self.plain, self.channel):
            call = await self.start(channel, "stream_stream", None)
            await call.wait_for_connection()
            await call.write(b"reply")
            self.assertEqual(await call.read(), b"tea")
            await call.done_writing()
            self.assertIs(await call.read(), grpc.aio.EOF)
        self.assertEqual(self.results(), ["success"])

    async def test_cancelling_the_task_cancels_its_call(self) -> None:
        _, channel, holder = await self.waiting_channel()
        for call in (await self.start(channel, UNARY, b"reply"), holder):
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(call, 0.05)
            self.assertTrue(call.cancelled())

    async def test_the_error_of_an_interceptor_counts_by_its_cause(self) -> None:
        class Translating(grpc.aio.UnaryUnaryClientInterceptor):
            async def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
                try:
                    return await (await continuation(details, request))
                except grpc.RpcError as error:
                    raise LookupError from error

        plain = grpc.aio.insecure_channel(self.stock.address, [("grpc.enable_http_proxy", 0)], interceptors=[Translating()])
        async with guard(plain, self.fake) as channel:
            self.assertEqual(await channel.unary_unary(GET)(b"reply"), b"tea")
            with self.assertRaises(LookupError):
                await channel.unary_unary(GET)(b"INTERNAL")
        self.assertEqual(self.fake.outcomes(STOCK), [("success", None), ("failure", "grpc_13")])
