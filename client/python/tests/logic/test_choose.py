"""Calls to chosen instances, with the test double."""

import asyncio
from contextlib import suppress

import tenacity

import breakerd
from breakerd.testing import FakeClient

from ..stage import Stage

ALL = ["a", "b", "c"]


def refuse(instance, dead="a"):
    if instance in dead:
        raise ConnectionRefusedError
    return instance


async def refuse_async(instance):
    return refuse(instance)


def picks(choose, times, function=str):
    chosen = []
    for _ in range(times):
        with suppress(ConnectionRefusedError):
            choose(ALL, lambda instance: chosen.append(instance) or function(instance))
    return "".join(chosen)


class WithFake(Stage):
    def setUp(self):
        self.fake = FakeClient()
        self.pay = self.fake.service("pay")

    def test_an_invalid_list_makes_no_call(self):
        for error, offered in ((ValueError, []), (TypeError, "abc"), (TypeError, [1])):
            self.assertRaises(error, self.pay.choose, offered, self.fail)
        self.assertEqual(self.fake.outcomes("pay"), [])

    def test_the_function_gets_the_callers_string(self):
        self.assertEqual(self.pay.choose({"http://me:secret@a/?b"}, str), "http://me:secret@a/?b")

    def test_the_options_of_a_guard_apply(self):
        options = {"fallback": lambda: "later", "on_failure": True}
        self.assertEqual(asyncio.run(self.pay.choose(["a"], refuse_async, **options)), "later")
        self.assertEqual(self.pay.choose(ALL, str, classify=lambda _: ("failure", "sold_out"), **options), "later")
        self.assertEqual(self.fake.outcomes("pay"), [("failure", "connection_refused_error"), ("failure", "sold_out")])
        self.fake.open_breaker("pay")
        self.assertEqual(self.pay.choose(ALL, self.fail, fallback=lambda: "later"), "later")

    def test_open_instances_are_skipped(self):
        self.fake.open_after("pay/a", 2)
        self.fake.open_breaker("pay/b")
        self.assertEqual(picks(self.pay.choose_in_order, 4, refuse), "aacc")
        self.assertRaises(breakerd.Rejected, self.pay.choose, ["a", "b"], self.fail)
        self.assertEqual(self.fake.counters.rejected, 1)

    def test_a_retry_takes_another_instance(self):
        for _ in range(20):
            pay = FakeClient().service("pay")
            retries = pay.retries(2, backoff=0)
            self.assertEqual(tenacity.Retrying(retry=retries.retry, wait=retries.wait)(pay.choose, ["a", "b"], refuse), "b")

    def test_a_call_is_in_flight_until_its_answer_is_dropped(self):
        unread = self.pay.choose(["a"], lambda instance: (letter for letter in instance))
        self.assertNotIn("a", picks(self.pay.choose, 100))
        del unread
        self.assertIn("a", picks(self.pay.choose, 100))
