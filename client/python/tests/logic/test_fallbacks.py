"""The policy's fallback and retries, where they are specific to Python. The conformance suite has the common rules."""

import asyncio
import io
import unittest
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import httpx
import requests
import tenacity

import breakerd
from breakerd.cache.cache import INVALIDATIONS_MAX
from breakerd.testing import FakeClient


def give(value: Any) -> Any:
    if isinstance(value, BaseException):
        raise value
    return value


async def give_async(value: Any) -> Any:
    return give(value)


def response(status: int, wait: str = "") -> requests.Response:
    made = requests.Response()
    made.status_code, made.raw, made.headers["Retry-After"] = status, io.BytesIO(b"body"), wait
    return made


class Fallbacks(unittest.TestCase):
    def setUp(self) -> None:
        self.client = FakeClient()
        self.client.cache_responses("pay", 600)
        self.pay = self.client.service("pay")
        self.decorate = self.pay.policy_fallback(key=lambda _: "key", cache="shared")
        self.call = self.decorate(give)

    def is_cached(self) -> bool:
        return self.call(response(503)).source == "cached"

    def test_a_function_gets_only_its_own_results(self) -> None:
        def closure(name: str) -> Callable[[str], str]:
            return lambda _: name

        @dataclass
        class Account:
            name: str

            async def read(self, _: str) -> str:
                return self.name

        def results() -> list[str]:
            answers = (call("7") for call in calls)
            return [(asyncio.run(answer) if asyncio.iscoroutine(answer) else answer).value for answer in answers]

        calls = list(map(self.pay.policy_fallback(key=str), (closure("a"), closure("b"), Account("c").read, Account("d").read)))
        calls += [self.pay.policy_fallback(key=str, cache=name)(closure(name)) for name in "ef"]
        results()
        self.client.open_breaker("pay")
        self.assertEqual(results(), list("abcdef"))
        self.assertEqual(self.pay.policy_fallback(key=str, cache="e")(give)("7").value, "e")
        self.assertRaises(TypeError, self.pay.policy_fallback, key=str, cache=False)
        self.client.cache_responses("pay", 600, max_entries=5)
        self.assertRaises(breakerd.Rejected, calls[0], "7")

    def test_integers_are_keys_of_their_own(self) -> None:
        call = self.pay.policy_fallback(key=give)(repr)
        for key in (0, 1, "1", True, 1.0):
            call(key)
        self.client.open_breaker("pay")
        self.assertEqual([call(key).value for key in (0, 1, "1")], ["0", "1", "'1'"])
        for key in (True, 1.0):
            self.assertRaises(breakerd.Rejected, call, key)

    def test_only_a_negative_answer_evicts(self) -> None:
        host = self.client.service("host")
        calls = {
            "returned": self.call,
            "raised": self.decorate(requests.Response.raise_for_status),
            "async": lambda answer: asyncio.run(self.decorate(give_async)(requests.HTTPError(response=answer))),
            "inner": self.decorate(lambda answer: host.call(give, answer).text),
            "unparsable": self.decorate(self.pay.guard(lambda answer: self.pay.call(give, answer).json())),
        }
        for name, call in calls.items():
            for status in (401, 403, 404, 408, 429, 503):
                self.call("good")
                with suppress(requests.RequestException):
                    self.assertTrue(call(response(status)).source == "fresh" or status >= 408, (name, status))
                self.assertEqual(self.is_cached(), status >= 408, (name, status))
        no_rows = type("ObjectDoesNotExist", (Exception,), {"__module__": "django.core.exceptions"})
        for error, is_kept in ((asyncio.CancelledError, True), (no_rows, False)):
            self.assertRaises(error, self.call, error())
            self.assertEqual(self.is_cached(), is_kept)

    def test_an_earlier_call_does_not_undo_an_eviction(self) -> None:
        deny = self.pay.policy_fallback(key=give, cache="shared")(lambda _: response(403))

        async def overtake(keys: list[str | int]) -> None:
            slow = asyncio.create_task(self.decorate(asyncio.sleep)(0))
            await asyncio.sleep(0)
            for key in keys:
                deny(key)
            await slow

        for keys in (["key"], ["key", *range(INVALIDATIONS_MAX)], ["other"]):
            asyncio.run(overtake(keys))
            self.assertEqual(self.is_cached(), "key" not in keys)

    def test_callers_cannot_change_a_cached_or_default_value(self) -> None:
        @dataclass
        class Cart:
            items: list[int]

        self.call(Cart([1])).value.items.append(2)
        self.call(ConnectionError()).value.items.append(3)
        self.assertEqual(self.call(ConnectionError()).value, Cart([1]))
        self.client.default_value("pay", [1])
        self.call(ConnectionError()).value.append(2)
        self.assertEqual(self.call(ConnectionError()), breakerd.Answer([1], "default"))

    def test_one_shot_results_are_neither_read_nor_cached(self) -> None:
        unread = response(200)
        for value in (unread, [unread], httpx.Response(200, content=iter([b"a"])), iter([1]), io.BytesIO(), (n for n in "a")):
            self.call("older")
            self.assertEqual(self.call(value).source, "fresh")
            self.assertRaises(OSError, self.call, ConnectionError())
        self.assertEqual(unread.raw.tell(), 0)

    def test_a_failed_response_is_replaced_and_closed(self) -> None:
        self.assertEqual(self.call(response(503)).value.status_code, 503)
        for good in (response(200), httpx.Response(200, content=b"body")):
            self.assertEqual(good.content, b"body")
            self.call(good)
            self.assertEqual(self.call(response(408)).source, "fresh")
            self.assertEqual(self.call(failed := response(503)).value.content, b"body")
            self.assertTrue(failed.raw.closed)

    def test_the_fallback_follows_inner_guards(self) -> None:
        def parse(calls: str) -> str:
            name, *statuses = calls.split()
            for status in statuses:
                self.client.service(name).call(response, int(status))
            return calls

        async def parse_async(calls: str) -> str:
            return await asyncio.to_thread(parse, calls)

        self.assertEqual(self.decorate(parse)("pay 503"), breakerd.Answer("pay 503", "fresh"))
        nested, call_async = self.decorate(self.pay.guard(parse)), self.decorate(parse_async)
        for call in (self.decorate(parse), nested, lambda calls: asyncio.run(call_async(calls))):
            for calls, source, kept in (
                ("pay 503", "cached", "good"),
                ("pay/a 200 503", "cached", "good"),
                ("pay 503 408", "fresh", "good"),
                ("host 503", "fresh", "good"),
                ("pay 401 200", "fresh", "pay 401 200"),
                ("pay 503 200", "fresh", "pay 503 200"),
                ("host 503 200", "fresh", "host 503 200"),
            ):
                self.call("good")
                self.assertEqual((call(calls).source, self.call(ConnectionError()).value), (source, kept), calls)

    def test_async_failures_fall_back_and_cancellations_do_not(self) -> None:
        call = self.decorate(give_async)
        self.assertEqual([asyncio.run(call(value)).value for value in (1, ConnectionError(), response(503))], [1, 1, 1])
        self.assertRaises(asyncio.CancelledError, asyncio.run, call(asyncio.CancelledError()))
        self.assertRaises(TypeError, self.decorate(lambda value: give_async(value)), 1)

    def test_a_function_answers_failures_only_by_option(self) -> None:
        self.assertRaises(OSError, self.pay.guard(give, fallback=type), OSError())
        self.assertIs(self.pay.guard(fallback=type, on_failure=True)(give)(OSError()), OSError)
        call = self.pay.guard(give_async, fallback=lambda _: give_async(7), on_failure=True)
        self.assertEqual(asyncio.run(call(OSError())), 7)

    def test_a_faulty_key_only_bypasses_the_cache(self) -> None:
        call = self.pay.policy_fallback(key=lambda value: value.missing)(give)
        self.assertEqual(call(1).value, 1)
        self.assertRaises(OSError, call, OSError())

    def test_the_fallback_follows_the_last_retry(self) -> None:
        retries = self.pay.retries(backoff=0)
        call = self.decorate(tenacity.retry(retry=retries.retry, wait=retries.wait)(self.pay.guard(give_async)))
        self.assertEqual([asyncio.run(call(value)).source for value in (1, ConnectionError())], ["fresh", "cached"])
        self.assertEqual([outcome.result for outcome in self.client.outcomes("pay")], ["success"] + ["failure"] * 3)

    def test_retries_wait_as_asked_within_the_deadline(self) -> None:
        retries = self.pay.retries(deadline=100, max_wait=1000)
        for wait, expected in (("5", [5, 5]), ("200", [])):
            waits: list[float] = []
            retrying = tenacity.Retrying(waits.append, retry=retries.retry, wait=retries.wait)
            self.assertRaises(requests.HTTPError, retrying, self.pay.call, response(429, wait).raise_for_status)
            self.assertEqual(waits, expected)

    def test_an_error_that_the_caller_ignores_is_not_retried(self) -> None:
        def decline() -> None:
            with self.pay.acquire() as permit:
                permit.ignored()
                raise ValueError

        self.assertRaises(ValueError, tenacity.Retrying(retry=self.pay.retries().retry), decline)
        self.assertEqual(len(self.client.outcomes("pay")), 1)
