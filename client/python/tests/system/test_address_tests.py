"""With `balance`, one call tests an avoided address when the agent asks for that, and lookups are reported."""

import asyncio
from unittest import mock

import urllib3

from breakerd.balance import balancing
from breakerd.choose import instances
from breakerd.choose.weights import Standing, Weights

from ..pods import IPS, A, B, C, PodStage, for_each_client
from ..stage import PATIENCE, wait_for
from .test_dialing import REFUSING, Addresses


def weights_for(port, *, out=(), to_test=()):
    standings = {f"{ip}:{port}": Standing(is_out=True) for ip in out}
    return lambda *_: (Weights(standings, to_test=frozenset(f"{ip}:{port}" for ip in to_test)), None)


class Asking(Addresses):
    def setUp(self):
        super().setUp()
        self.fake._report_test, self.fake._report_lookup = self.tests, self.lookups = mock.Mock(), mock.Mock()

    def caller_at_first_pod(self, *others, **options):
        self.in_order(A, *others)
        http = self.caller(**options)
        self.assertEqual(self.ip(http), A)
        return http

    def ask_for_test(self, *ips, out=()):
        self.fake._weights = weights_for(self.pods.port, out=out, to_test=ips)


class Testing(Asking):
    def test_one_call_a_minute_tests_on_a_connection_of_its_own(self):
        http = self.caller_at_first_pod(B)
        self.ask_for_test(B, "127.0.0.9")
        self.assertEqual([self.ip(http) for _ in range(24)], [A] * 10 + [B] + [A] * 13)
        wait_for("the test's connection to close", lambda: len(self.pods.open) == 1)
        self.patch(instances, TEST_INTERVAL=0)
        self.assertEqual([self.ip(http) for _ in range(12)], [B] + [A] * 10 + [B])
        self.assertEqual(len(self.fake.outcomes(self.name)), 37)

    def test_an_idle_connection_makes_room_in_a_full_pool(self):
        http = self.caller_at_first_pod(B, limit=1)
        self.ask_for_test(B)
        self.assertEqual([self.ip(http) for _ in range(12)], [A] * 10 + [B, A])

    def test_a_test_takes_another_address_if_its_own_refuses_or_has_left(self):
        self.patch(balancing, CALLS_BETWEEN_TESTS=0)
        http = self.caller_at_first_pod(B, REFUSING[0])
        self.ask_for_test(REFUSING[0])
        self.assertEqual((self.ip(http), self.failures(REFUSING[0])), (A, [1]))
        self.pods.answer = (A, REFUSING[0])
        self.ask_for_test(B)
        self.assertEqual((self.ip(http), B in self.pods.accepted), (A, False))

    def test_calls_leave_an_address_that_is_out_unless_it_is_the_last_resort(self):
        first = self.ip(http := self.caller())
        self.ask_for_test(out=[first])
        self.assertNotIn(first, [self.ip(http, status) for status in (200, 500) * 8])
        self.pods.answer = (first, REFUSING[0])
        self.assertEqual(self.ip(self.caller()), first)

    def test_the_next_call_tests_an_address_that_is_out(self):
        http = self.caller_at_first_pod(B)
        self.ask_for_test(B, out=[B])
        self.assertEqual([self.ip(http) for _ in range(12)], [B] + [A] * 11)
        self.tests.assert_called_once_with(self.name, f"{B}:{self.pods.port}")
        self.patch(instances, OUT_TEST_INTERVAL=0)
        self.assertEqual(self.ip(http), B)

    def test_the_first_connection_can_be_a_test(self):
        self.ask_for_test(B, out=[B])
        http = self.caller()
        self.assertEqual([self.ip(http) == B for _ in range(3)], [True, False, False])

    def test_a_second_attempt_is_no_test_and_avoids_an_address_that_is_out(self):
        self.pods.sick = {A, B}
        self.ask_for_test(A, B, out=[A, B])
        self.assertEqual((self.ip(self.caller(repeatable=True)), self.tests.call_count), (C, 1))

    def test_lookups_are_reported_even_with_one_address(self):
        for self.pods.answer in (IPS, [A]):
            self.ip(self.caller())
            self.lookups.assert_called_with(self.name, self.name, tuple(f"{ip}:{self.pods.port}" for ip in self.pods.answer))
        self.lookups.reset_mock()
        self.ip(self.caller(), origin=f"http://{B}")
        self.ip(self.caller(proxy=f"http://{A}:{self.pods.port}"), origin="http://api.test")
        self.lookups.assert_not_called()


class WithRequests(Asking, PodStage):
    def test_a_retry_is_no_test(self):
        self.pods.sick = {A, B}
        self.ask_for_test(A, B, out=[A, B])
        http = self.caller(max_retries=urllib3.Retry(1, status_forcelist=[500]))
        self.assertEqual((self.ip(http), self.tests.call_count), (C, 1))

    def test_only_the_family_in_use_is_reported(self):
        self.pods.answer = ("::1", A)
        self.ip(self.caller())
        self.lookups.assert_called_once_with(self.name, self.name, (f"{A}:{self.pods.port}",))


class ParallelCalls(Asking):
    def test_a_full_pool_leaves_the_test_to_others(self):
        http = self.caller_at_first_pod(B, limit=1)
        busy = self.finish(http.send(http.build_request("GET", f"https://{self.name}/stall", timeout=PATIENCE), stream=True))
        self.ask_for_test(B, out=[B])
        self.assertEqual((self.ip(http), self.tests.called), (A, False))
        self.finish(busy.aclose())

    def test_they_do_not_share_a_first_connection_with_a_test(self):
        async def together():
            return await asyncio.gather(*(http.get(f"https://{self.name}/200") for _ in range(30)))

        http = self.caller()
        self.ask_for_test(B, out=[B])
        ips = [response.json()["ip"] for response in self.finish(together())]
        self.assertEqual([*ips, self.ip(http)].count(B), 1)

    def test_they_do_not_join_a_test(self):
        async def together():
            return await asyncio.gather(*(http.get(f"https://{self.name}/200") for _ in range(30)))

        http = self.caller_at_first_pod(B)
        self.patch("breakerd_httpx.lanes", LANES_MAX=1)
        self.ask_for_test(B)
        self.assertEqual([response.json()["ip"] for response in self.finish(together())].count(B), 1)


globals().update(for_each_client(Testing))
globals().update(for_each_client(ParallelCalls, is_async=[True], is_http2=[True]))
