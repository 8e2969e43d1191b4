"""Streams that fall silent after their headers, with each adapter."""

import asyncio
import functools
import gc
import math
import threading
import time
from contextlib import asynccontextmanager, closing, suppress
from unittest import mock

import aiohttp
import httpx
import requests

import breakerd
from breakerd.base.timer import Timer
from breakerd.call import habits, stalls
from breakerd.http import stream_body
from breakerd.outcome.results import RESULTS
from breakerd.testing import FakeClient
from breakerd_aiohttp import BreakerMiddleware
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter

from ..silence import fall_silent, timeouts_await_silence
from ..stage import PATIENCE, Stage, wait_for
from ..windows import HOUR
from . import test_http

GOOD, STALL = ("success", None), ("timeout", None)
SILENCE, TIMEOUT = 0.05, 0.12  # Seconds: the shortest patience and long silence, and a read timeout beyond them.
TIMEOUTS = (httpx.ReadTimeout, requests.ConnectionError, TimeoutError)


class Events(test_http.Web):
    """Each letter of the path is a step: `d` sends data, `p` pauses briefly, and `s` is silent until the caller leaves."""

    disable_nagle_algorithm = True

    def do_GET(self):
        with suppress(ConnectionError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n")
            self.wfile.write(b"connection: close\r\n\r\n")
            for step in self.path[1:]:
                if step != "d":
                    fall_silent(self.connection)
                if step == "s":
                    self.rfile.read(1)
                    return
                self.wfile.write(b"1\r\na\r\n") if step == "d" else time.sleep(0.02)
            self.wfile.write(b"0\r\n\r\n")


class Streams(Stage):
    def setUp(self):
        self.host = test_http.Http.web(self, Events)
        self.fake = FakeClient()
        self.patch(habits, PATIENCE_MIN=SILENCE, SILENCE_MIN=SILENCE)
        # A busy machine must not lengthen the waits that a name is known for.
        first_data = habits.Habits.first_data
        self.patch(habits.Habits, first_data=lambda learned, now, _: first_data(learned, now, 0), pause=lambda *_: None)

    def patch(self, module, **values):
        patch = mock.patch.multiple(module, **values)
        patch.start()
        self.addCleanup(patch.stop)

    def teach(self, client=None):
        """Makes the name prompt, with streams that end by themselves."""
        learned = (client or self.fake)._histories.of(self.host).habits
        for _ in range(10):
            learned.first_data(time.monotonic(), 0)
            learned.finished()

    def outcomes(self):
        return self.fake.outcomes(self.host)


class EachAdapter:
    """`opened` provides a function that reads the next piece, which is empty at the end."""

    def read(self, steps, timeout=TIMEOUT, *, before=0, between=0, pieces=math.inf, deadline=None):
        async def run():
            async with self.opened(f"http://{self.host}/{steps}", timeout) as read:
                await asyncio.sleep(before)
                count = 0
                while count < pieces and await read():
                    count += 1
                    await asyncio.sleep(between)

        asyncio.run(asyncio.wait_for(run(), deadline))

    def time_out(self, *args, **options):
        with timeouts_await_silence() as self.clock:
            self.assertRaises(TIMEOUTS, self.read, *args, **options)

    def test_a_stall_before_the_first_data_counts_once_the_name_is_prompt(self):
        self.time_out("s", SILENCE)
        for _ in range(5):
            self.read("pd", PATIENCE)
        self.time_out("s")
        self.assertEqual(self.outcomes(), [GOOD] * 6 + [STALL])

    def test_a_stall_after_data_counts(self):
        self.teach()
        self.time_out("ds")
        self.assertEqual(self.outcomes(), [STALL])

    def test_a_stall_after_a_reported_success_is_added(self):
        self.teach()
        self.patch(stream_body, EARLY=0)
        self.time_out("ds")
        self.assertEqual(self.outcomes(), [GOOD, STALL])

    def test_streams_without_data_are_not_prompt(self):
        for _ in range(5):
            self.read("p", PATIENCE)
        self.time_out("s", SILENCE)
        self.assertEqual(self.outcomes(), [GOOD] * 6)

    def test_late_paused_and_leaving_readers_succeed(self):
        self.teach()
        self.read("dpd", PATIENCE, before=TIMEOUT)
        self.read("ds", PATIENCE, between=TIMEOUT, pieces=1)
        self.read("s", PATIENCE, before=TIMEOUT, pieces=0)
        self.assertEqual(self.outcomes(), [GOOD] * 3)

    def test_a_subscription_may_reconnect_at_each_timeout(self):
        for _ in range(7):
            self.time_out("ds", SILENCE)
        self.assertEqual(self.outcomes(), [GOOD] * 7)


class EachAsyncAdapter(EachAdapter):
    def test_a_cancellation_counts_only_after_a_silence(self):
        self.teach()
        for steps in ("s", "ds"):
            self.time_out(steps, PATIENCE, deadline=TIMEOUT)
        self.patch(habits, PATIENCE_MIN=HOUR, SILENCE_MIN=HOUR)
        for steps in ("s", "dp" * 200 + "s"):
            self.time_out(steps, PATIENCE, deadline=TIMEOUT)
        self.assertEqual(self.outcomes(), [STALL, STALL, GOOD, GOOD])


def pieces_of(iterator):
    async def read():
        return next(iterator, b"")

    return read


class Requests(EachAdapter, Streams):
    @asynccontextmanager
    async def opened(self, url, seconds):
        with requests.Session() as session:
            session.trust_env = False
            session.mount("http://", BreakerAdapter(self.fake))
            with session.get(url, stream=True, timeout=seconds) as response:
                yield self.reader(response)

    def reader(self, response):
        return pieces_of(response.iter_content(None))


class RawRequests(Requests):
    def reader(self, response):
        def read():
            try:
                return response.raw.read(1)
            except requests.urllib3.exceptions.ReadTimeoutError as error:
                raise requests.ConnectionError from error

        return pieces_of(iter(read, b""))


class Httpx(EachAdapter, Streams):
    @asynccontextmanager
    async def opened(self, url, seconds):
        http = guard(httpx.Client(trust_env=False, verify=False, timeout=seconds), self.fake)
        with http, http.stream("GET", url) as response:
            yield pieces_of(response.iter_raw())


class AsyncHttpx(EachAsyncAdapter, Streams):
    @asynccontextmanager
    async def opened(self, url, seconds):
        http = guard(httpx.AsyncClient(trust_env=False, verify=False, timeout=seconds), self.fake)
        async with http, http.stream("GET", url) as response:
            yield functools.partial(anext, response.aiter_raw(), b"")


class Aiohttp(EachAsyncAdapter, Streams):
    limit = "sock_read"

    @asynccontextmanager
    async def opened(self, url, seconds):
        session = aiohttp.ClientSession(middlewares=[BreakerMiddleware(self.fake)])
        async with session, session.get(url, timeout=aiohttp.ClientTimeout(**{self.limit: seconds})) as response:
            yield response.content.readany

    def test_a_timeout_counts_only_in_a_read(self):
        self.teach()
        self.patch(stalls, monotonic=lambda: self.clock())
        for self.limit in ("sock_read", "total"):
            self.time_out("s", SILENCE, before=TIMEOUT)
            self.time_out("s")
        self.assertEqual(self.outcomes(), [GOOD, STALL] * 2)

    def test_a_reader_may_poll_with_cancelled_reads(self):
        async def run():
            async with self.opened(f"http://{self.host}/d{'p' * 25}d", PATIENCE) as read:
                while True:
                    with suppress(TimeoutError):
                        if not await asyncio.wait_for(read(), 0.2):
                            return

        self.teach()
        asyncio.run(run())
        self.assertEqual(self.outcomes(), [GOOD])


class Reports(Streams):
    """What does not depend on the adapter."""

    def setUp(self):
        super().setUp()
        self.enterContext(timeouts_await_silence())

    def open(self, steps, client=None, timeout=PATIENCE, **options):
        http = guard(httpx.Client(trust_env=False, verify=False, timeout=timeout), client or self.fake, **options)
        self.addCleanup(http.close)
        return http.send(http.build_request("GET", f"http://{self.host}/{steps}"), stream=True)

    def wait_in_thread(self, response):
        def read():
            with suppress(httpx.TransportError):
                response.read()

        threading.Thread(target=read, daemon=True).start()

    def held(self, client):
        return sum(account.held - len(account.idle) for account in client._accounts._by_path[self.host].values())

    def probing(self):
        """Returns a client whose next call is a probe, and the function that returns the breaker's state."""
        agent = self.agent("failure_threshold: 1, recovery_timeout: 100ms, success_threshold: 1, ramp: off")
        client = self.client(agent)
        client.service(self.host).acquire().failure("connect")
        client.flush(PATIENCE)
        return client, lambda: client.flush(PATIENCE) and agent.service(self.host)["state"]

    def when_allowed(self, call):
        def attempt():
            with suppress(breakerd.Rejected):
                return [call()]

        return wait_for("a probe", attempt)[0]

    def test_a_silent_stream_is_in_flight_until_it_is_overtaken(self):
        self.teach()
        self.wait_in_thread(self.open("s"))
        wait_for("the stall", lambda: self.held(self.fake) == 1)
        self.open("d").read()
        wait_for("its end", lambda: self.held(self.fake) == 0)
        self.assertEqual(self.outcomes(), [GOOD])

    def test_later_streams_are_in_flight_at_once_while_the_name_stalls(self):
        self.teach()
        self.wait_in_thread(self.open("ds"))
        wait_for("the stall", lambda: self.held(self.fake) == 1)
        self.patch(habits, PATIENCE_MIN=math.inf)
        self.wait_in_thread(self.open("s"))
        wait_for("the later stream", lambda: self.held(self.fake) == 2)

    def test_an_overtaken_stream_still_counts_when_its_caller_gives_up(self):
        self.teach()
        thinker = self.open("s", timeout=TIMEOUT)
        self.open("d").read()
        self.assertRaises(httpx.ReadTimeout, thinker.read)
        self.assertEqual(self.outcomes(), [GOOD, STALL])

    def test_a_dropped_or_unread_stream_is_reported(self):
        self.teach()
        self.open("s")
        gc.collect()
        self.assertEqual(self.outcomes(), [GOOD])
        unread = self.open("s")
        self.patch(stream_body, EARLY=0)
        wait_for("the report", lambda: self.outcomes() == [GOOD] * 2)
        unread.close()

    def test_a_guard_around_the_reading_decides_and_counts_once(self):
        def reject_data():
            raise ValueError(self.open("d").read())

        service = self.fake.service(self.host)
        self.teach()
        for early in (HOUR, 0):
            self.patch(stream_body, EARLY=early)
            self.assertRaises(ValueError, service.call, reject_data)
            self.assertRaises(httpx.ReadTimeout, service.call, lambda: self.open("ds", timeout=TIMEOUT).read())
        self.assertEqual(self.outcomes(), [("failure", "value_error"), STALL] * 2)

    def test_streams_take_no_slot_and_the_policy_does_not_time_their_bodies(self):
        agent = self.agent("max_concurrent: 1, timeout: 500ms")
        self.patch(breakerd.Permit, _took_us=lambda _: 1_000)
        client = self.client(agent)
        self.teach(client)
        responses = [self.open("d" + "p" * 50, client) for _ in range(3)]
        self.wait_in_thread(self.open("s", client))
        wait_for("the stall", lambda: self.held(client) == 1)
        for response in (self.open("d", client), *responses):
            response.read()
        window = agent.counted(self.host, 4)["window"]
        self.assertEqual((window["total"], window["failed"]), (4, 0))

    def test_the_connection_gets_the_same_outcome(self):
        self.teach()
        with mock.patch("breakerd.balance.balancing.Link.judge") as judge:
            for early in (HOUR, 0):
                self.patch(stream_body, EARLY=early)
                self.assertRaises(httpx.ReadTimeout, self.open("ds", timeout=TIMEOUT, balance=True).read)
        results = [RESULTS[call.args[0]] for call in judge.call_args_list]
        self.assertEqual(results, ["timeout", "success", "timeout"])

    def test_a_quiet_stream_holds_no_probe(self):
        client, state = self.probing()
        self.teach(client)
        with closing(self.when_allowed(lambda: self.open("s", client))):
            self.assertEqual(state(), "closed")

    def test_a_probe_of_a_troubled_name_waits_for_its_data_and_its_guard(self):
        def reject_data():
            raise ValueError(self.open("d", client).read())

        client, state = self.probing()
        self.teach(client)
        client._histories.of(self.host).note_trouble()
        self.assertRaises(httpx.ReadTimeout, self.when_allowed(lambda: self.open("s", client, TIMEOUT)).read)
        self.assertNotEqual(state(), "closed")
        self.assertRaises(ValueError, self.when_allowed, lambda: client.service(self.host).call(reject_data))
        self.assertNotEqual(state(), "closed")
        self.when_allowed(lambda: self.open("d", client)).read()
        self.assertEqual(state(), "closed")

    def test_a_troubled_name_holds_a_probe_only_for_a_while(self):
        self.patch(stream_body, EARLY=0.2, _timer=Timer(0.2))
        for steps in ("s", "d"):
            client, state = self.probing()
            client._histories.of(self.host).note_trouble()
            with self.when_allowed(client.service(self.host).acquire):
                self.wait_in_thread(self.open(steps, client))
                wait_for("the report", lambda state=state: state() == "closed")

    def test_three_good_probes_in_a_row_end_the_trouble(self):
        client = self.client(self.agent("failure_threshold: 1, recovery_timeout: 100ms, success_threshold: 5"))
        client.service(self.host).acquire().failure("connect")
        client.flush(PATIENCE)
        history = client._histories.of(self.host)
        history.note_trouble()
        for _ in range(3):
            self.assertTrue(history.is_troubled)
            self.when_allowed(lambda: self.open("d", client)).read()
        self.assertFalse(history.is_troubled)
