"""Streams that lose their connection soon after the headers."""

import asyncio
from contextlib import suppress
from unittest import mock

import httpx
import requests

from breakerd.http import stream_body
from breakerd.testing import FakeClient
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter

from ..stage import PATIENCE, Stage, wait_for
from . import test_http

GOOD, BROKEN = ("success", None), ("failure", "stream_broken")


class Events(test_http.Web):
    def do_GET(self):
        head = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\nconnection: close\r\n\r\n"
        self.wfile.write(head + b"1\r\na\r\n" + b"0\r\n\r\n" * (self.path == "/whole"))


class BrokenStreams(Stage):
    def setUp(self):
        self.host = test_http.Http.web(self, Events)
        self.fake = FakeClient()

    def open(self, path="cut", client=None):
        with requests.Session() as session:
            session.trust_env = False
            session.mount("http://", BreakerAdapter(client or self.fake))
            response = session.get(f"http://{self.host}/{path}", stream=True)
        self.addCleanup(response.close)
        return response

    def assert_breaks(self, response):
        self.assertRaises(requests.exceptions.ChunkedEncodingError, lambda: response.content)

    def strike(self, times, client=None):
        for _ in range(times):
            self.assert_breaks(self.open(client=client))

    def test_breaks_count_from_the_third_until_a_clean_end(self):
        def read(path):
            with guard(httpx.Client(timeout=PATIENCE, trust_env=False, verify=False), self.fake) as http:
                http.get(f"http://{self.host}/{path}")

        async def read_async(path):
            async with guard(httpx.AsyncClient(timeout=PATIENCE, trust_env=False, verify=False), self.fake) as http:
                await http.get(f"http://{self.host}/{path}")

        for drain in (lambda path: self.open(path).content, read, lambda path: asyncio.run(read_async(path))):
            self.fake = FakeClient()
            for path in ("cut", "cut", "cut", "whole", "cut"):
                with suppress(httpx.RemoteProtocolError, requests.exceptions.ChunkedEncodingError):
                    drain(path)
            self.assertEqual(self.fake.outcomes(self.host), [GOOD, GOOD, BROKEN, GOOD, GOOD])

    def test_streams_that_break_together_are_one_strike(self):
        for response in [self.open() for _ in range(3)]:
            self.assert_breaks(response)
        self.strike(2)
        self.assertEqual(self.fake.outcomes(self.host), [GOOD] * 4 + [BROKEN])

    def test_only_two_closes_in_a_row_clear_the_strikes(self):
        self.strike(2)
        for closes, outcome in ((1, BROKEN), (1, BROKEN), (2, GOOD)):
            for _ in range(closes):
                self.open().close()
            self.strike(1)
            self.assertEqual(self.fake.outcomes(self.host)[-2:], [GOOD, outcome])

    def test_a_break_after_a_silence_is_a_success(self):
        self.strike(2)
        with mock.patch.object(stream_body, "SILENCE_MAX", 0):
            self.strike(1)
        self.assertEqual(self.fake.outcomes(self.host), [GOOD] * 3)

    def test_an_unread_stream_is_reported(self):
        self.strike(2)
        self.open()
        self.assertEqual(self.fake.outcomes(self.host), [GOOD] * 2)
        with mock.patch.object(stream_body, "EARLY", 0):
            wait_for("the report", lambda: self.fake.outcomes(self.host) == [GOOD] * 3)

    def test_a_deferred_stream_outlives_its_guard_and_takes_no_slot(self):
        for policy in ("", "max_concurrent: 1"):
            agent = self.agent(policy)
            client = self.client(agent)
            self.strike(2, client)
            for response in [client.service(self.host).call(self.open, client=client) for _ in range(3)]:
                self.assert_breaks(response)
            window = agent.counted(self.host, 5)["window"]
            self.assertEqual((window["total"], window["failed"]), (5, 3))
