"""The usual calls skip the general machinery, and count as they would with it."""

import asyncio
import subprocess
import sys
import unittest
from unittest import mock

import aiohttp

import breakerd
from breakerd.pool.pool import Worker
from breakerd_aiohttp import BreakerConnector, BreakerMiddleware

from ..stage import PATIENCE, ROOT, Stage


class Response:
    status_code = 503
    headers = ()

    def raise_for_status(self):
        pass


class FastStage(Stage, unittest.IsolatedAsyncioTestCase):
    def start(self, policy=""):
        """From here on, a call that leaves the fast path fails."""
        self.host = self.agent(policy)
        self.caller = self.client(self.host)
        self.pay = self.caller.service("pay")
        self.before = self.by_page(self.pay) + 1
        self.pay.call(int)
        self.general = self.patch(mock.patch.object(breakerd.Service, "acquire_for_async_guard", side_effect=AssertionError))

    def patch(self, patch):
        self.addCleanup(patch.stop)
        return patch.start()

    def counts(self):
        """Returns the calls, the failures among them, and the calls in flight."""
        self.flush(self.caller)
        status = self.host.service("pay")
        return status["window"]["total"] - self.before, status["window"]["failed"], status["in_flight"]


class AsyncGuard(FastStage):
    async def test_answers_and_errors_count(self):
        self.start()

        @self.pay.guard
        async def charge(answer):
            await asyncio.sleep(0)
            return answer()

        self.assertEqual(await charge(answer=self.counts), (0, 0, 1))
        self.assertIsInstance(await charge(Response), Response)
        with self.assertRaises(ConnectionError):
            await charge(mock.Mock(side_effect=ConnectionError))
        with self.assertRaises(TypeError):
            await charge()
        self.assertEqual(self.counts(), (3, 2, 0))

    async def test_an_inner_guard_shares_the_permit(self):
        self.start()

        @self.pay.guard
        async def charge():
            return self.pay.call(int)

        self.assertEqual([await charge(), await charge()], [0, 0])
        self.assertEqual(self.counts(), (2, 0, 0))

    async def test_the_timeout_of_the_policy_applies(self):
        self.start("timeout: 1s")
        with self.assertRaises(TimeoutError):
            await self.pay.call(asyncio.sleep, PATIENCE)
        self.assertEqual(self.counts(), (1, 1, 0))


class Aiohttp(FastStage):
    async def test_a_response_that_arrives_in_full_does_not_rest(self):
        async def respond(reader, writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
            writer.close()

        self.start()
        rests = self.patch(mock.patch.object(Worker, "set_resting"))
        guard = BreakerMiddleware(self.caller, lambda _: "pay")
        async with (
            await asyncio.start_server(respond, "127.0.0.1") as server,
            aiohttp.ClientSession(connector=BreakerConnector(), middlewares=[guard]) as http,
            http.get(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/") as response,
        ):
            self.assertEqual((self.counts(), await response.read(), rests.call_count), ((1, 0, 0), b"ok", 0))


class Loading(unittest.TestCase):
    def test_the_package_does_not_load_the_parser_of_dates(self):
        program = "import sys, breakerd; print('email.utils' in sys.modules)"
        self.assertEqual(subprocess.check_output([sys.executable, "-S", "-c", program], cwd=ROOT, text=True), "False\n")
