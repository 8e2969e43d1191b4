"""Concurrent calls of httpx on an HTTP/2 connection that the server ends."""

import asyncio
import unittest

import h2.config
import h2.connection
import h2.events
import httpx
import httpx2
import tenacity
from hyperframe.frame import GoAwayFrame

from breakerd.testing import FakeClient
from breakerd_httpx import guard

from ..stage import PATIENCE

CALLS = 3


def graceful(_connection):
    return GoAwayFrame(last_stream_id=99).serialize()


def graceful_before_a_response(connection):
    connection.send_headers(1, [(":status", "200")], end_stream=True)
    return graceful(connection) + connection.data_to_send()


def internal_error(_connection):
    return GoAwayFrame(last_stream_id=99, error_code=2).serialize()


def crash(_connection):
    return b""


async def errors_of_calls(library, client, last_words):
    async def serve(reader, writer):
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        requests = 0
        while requests < CALLS:
            events = connection.receive_data(await reader.read(65536))
            requests += sum(isinstance(event, h2.events.StreamEnded) for event in events)
            writer.write(connection.data_to_send())
        writer.write(last_words(connection))
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with guard(
            library.AsyncClient(http1=False, http2=True, timeout=PATIENCE, trust_env=False), client, lambda _: "pay"
        ) as http:
            return await asyncio.gather(*(http.get(url) for _ in range(CALLS)), return_exceptions=True)


def throw(error):
    raise error


class GoAway(unittest.TestCase):
    def test_only_a_graceful_end_abandons_the_calls(self):
        for last_words, expected in (
            (graceful, "abandoned"),
            (graceful_before_a_response, "abandoned"),
            (internal_error, "failure"),
            (crash, "failure"),
        ):
            for library in httpx, httpx2:
                with self.subTest(last_words.__name__, library=library.__name__):
                    client = FakeClient()
                    asyncio.run(errors_of_calls(library, client, last_words))
                    self.assertEqual([outcome.result for outcome in client.outcomes("pay")], [expected] * CALLS)

    def test_a_dropped_call_is_retried_and_runs_the_fallback(self):
        pay = FakeClient().service("pay")
        retries = pay.retries(backoff=0)
        error = httpx.RemoteProtocolError("<ConnectionTerminated error_code:0, last_stream_id:9, additional_data:None>")
        retrying = tenacity.Retrying(retry=retries.retry, wait=retries.wait)
        self.assertRaises(httpx.RemoteProtocolError, retrying, pay.call, throw, error)
        self.assertEqual(retrying.statistics["attempt_number"], retries.attempts)
        self.assertEqual(pay.guard(throw, fallback=lambda *_: "later", on_failure=True)(error), "later")
