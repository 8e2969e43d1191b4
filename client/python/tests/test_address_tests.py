"""With `balance`, one call tests an avoided address when the agent asks for that."""

import asyncio

from breakerd.balance import upstreams
from breakerd.choose.weights import Weights

from .pods import A, B, for_each_client
from .stage import wait_for
from .test_dialing import REFUSING, Addresses


class Asking(Addresses):
    def caller_at_first_pod(self, *others, **options):
        self.in_order(A, *others)
        http = self.caller(**options)
        self.assertEqual(self.ip(http), A)
        return http

    def ask_for_test(self, *ips):
        weights = Weights({}, to_test=frozenset(f"{ip}:{self.pods.port}" for ip in ips))
        self.fake._weights = lambda *_: (weights, None)


class Testing(Asking):
    def test_one_call_a_minute_tests_on_a_connection_of_its_own(self):
        http = self.caller_at_first_pod(B)
        self.ask_for_test(B, "127.0.0.9")
        self.assertEqual([self.ip(http) for _ in range(24)], [A] * 10 + [B] + [A] * 13)
        wait_for("the test's connection to close", lambda: len(self.pods.open) == 1)
        self.patch(upstreams, TEST_INTERVAL=0)
        self.assertEqual([self.ip(http) for _ in range(12)], [B] + [A] * 10 + [B])
        self.assertEqual(len(self.fake.outcomes(self.name)), 37)

    def test_an_idle_connection_makes_room_in_a_full_pool(self):
        http = self.caller_at_first_pod(B, limit=1)
        self.ask_for_test(B)
        self.assertEqual([self.ip(http) for _ in range(12)], [A] * 10 + [B, A])

    def test_a_test_takes_another_address_if_its_own_refuses_or_has_left(self):
        self.patch(upstreams, CALLS_BETWEEN_TESTS=0)
        http = self.caller_at_first_pod(B, REFUSING[0])
        self.ask_for_test(REFUSING[0])
        self.assertEqual((self.ip(http), self.failures(REFUSING[0])), (A, [1]))
        self.pods.answer = (A, REFUSING[0])
        self.ask_for_test(B)
        self.assertEqual((self.ip(http), B in self.pods.accepted), (A, False))


class ParallelCalls(Asking):
    def test_they_do_not_join_a_test(self):
        async def together():
            return await asyncio.gather(*(http.get(f"https://{self.name}/200") for _ in range(30)))

        http = self.caller_at_first_pod(B)
        self.patch("breakerd_httpx.lanes", LANES_MAX=1)
        self.ask_for_test(B)
        self.assertEqual([response.json()["ip"] for response in self.finish(together())].count(B), 1)


globals().update(for_each_client(Testing))
globals().update(for_each_client(ParallelCalls, is_async=[True], is_http2=[True]))
