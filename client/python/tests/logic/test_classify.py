"""The option `classify`, and the exceptions with which applications instruct their frameworks."""

import asyncio
import unittest
from contextlib import suppress
from unittest import mock

import tenacity
from aiohttp import web

import breakerd
from breakerd.base import mistakes
from breakerd.testing import FakeClient

from ..stage import Stage
from .test_outcome_table import error_of
from .test_outcomes import named


def end_with(ending):
    if isinstance(ending, BaseException):
        raise ending
    return ending


def classify(ending):
    if isinstance(ending, LookupError):
        return "ignored"
    if getattr(ending, "status", None) == 404:
        return "failure"
    return ("failure", "sold_out") if ending == {"error": "sold out"} else None


class Classify(Stage):
    def setUp(self):
        self.fake = FakeClient()
        self.shop = self.fake.service("shop")

    def test_it_decides_answers_and_exceptions(self):
        async def end_later(ending):
            return end_with(ending)

        later = self.shop.guard(classify=classify)(end_later)
        for call in (self.shop.guard(end_with, classify=classify), lambda ending: asyncio.run(later(ending))):
            for ending in (KeyError(), named("Gone", status=404), ValueError(), {"error": "sold out"}, None):
                with suppress(Exception):
                    call(ending)
        failures = [("failure", kind) for kind in ("gone", "value_error", "sold_out")]
        self.assertEqual(self.fake.outcomes("shop"), [("ignored", None), *failures, ("success", None)] * 2)

    def test_fallbacks_follow_it(self):
        self.fake.cache_responses("shop", 60)
        call = self.shop.policy_fallback(key=lambda _: 1, classify=classify)(end_with)
        call("tea")
        self.assertEqual([call(each).value for each in ({"error": "sold out"}, named("Gone", status=404))], ["tea"] * 2)
        self.assertRaises(KeyError, call, KeyError())
        self.assertRaises(ValueError, call, ValueError())

    def test_retries_follow_it(self):
        retries = self.shop.retries(attempts=9, backoff=0, classify=classify)
        function = mock.Mock(side_effect=[{"error": "sold out"}, named("Gone", status=404), KeyError()])
        retrying = tenacity.Retrying(retry=retries.retry, wait=retries.wait)
        self.assertRaises(KeyError, retrying, self.shop.guard(lambda: function(), classify=classify))
        self.assertEqual(function.call_count, 3)

    def test_an_outer_guard_of_the_service_follows_it(self):
        self.assertRaises(KeyError, self.shop.call, self.shop.guard(end_with, classify=classify), KeyError())
        self.assertEqual(self.fake.outcomes("shop"), [("ignored", None)])

    def test_it_does_not_see_a_rejection(self):
        self.fake.open_breaker("other")
        self.assertRaises(breakerd.Rejected, self.shop.guard(self.fake.service("other").acquire, classify=lambda _: "failure"))
        self.assertEqual(self.fake.outcomes("shop"), [])

    @mock.patch.dict(mistakes._quiet_until, clear=True)
    def test_a_mistake_in_it_is_logged_once_and_the_default_applies(self):
        with self.assertLogs("breakerd") as logs:
            for broken in (lambda _: 1 / 0, lambda _: "fine", lambda _: ("failure", 5), lambda _: True):
                call = self.shop.guard(end_with, classify=broken)
                self.assertEqual(call(7), 7)
                self.assertRaises(KeyError, call, KeyError())
        self.assertEqual((len(logs.output), self.fake.outcomes("shop")), (1, [("success", None), ("failure", "key_error")] * 4))
        self.assertRaises(TypeError, self.shop.guard, end_with, classify="ignored")


def retry(exc=None):
    """Raises `Retry` as Celery's `Task.retry` does."""
    error = error_of("celery.exceptions.TaskPredicate celery.exceptions.Retry")
    error.exc = exc
    raise error


def retry_after(error, passes_it=False):
    try:
        raise error
    except Exception:
        retry(error if passes_it else None)


class ControlFlow(unittest.TestCase):
    def test_it_counts_only_for_an_error_of_the_service_and_reaches_the_framework(self):
        for index, (task, expected) in enumerate(
            (
                (retry, []),
                (lambda: retry(ValueError("not ready")), []),
                (lambda: retry_after(KeyError()), []),
                (lambda: retry_after(breakerd.Rejected("other", "open", "", "own", None), True), []),
                (lambda: retry_after(ConnectionResetError()), [("failure", "connection_reset_error")]),
                (lambda: retry_after(named("HTTPError", status=503)), [("failure", "http_503")]),
                (lambda: retry_after(named("PaymentsDown"), True), [("failure", "payments_down")]),
                (lambda: retry(TimeoutError()), [("timeout", None)]),
            )
        ):
            with self.subTest(index):
                client, other = FakeClient(), mock.Mock()
                shop = client.service("shop")
                retries = shop.retries(backoff=0)
                call = tenacity.retry(retry=retries.retry)(shop.guard(task, fallback=other, on_failure=True))
                with self.assertRaises(Exception) as caught:
                    call()
                self.assertEqual(type(caught.exception).__name__, "Retry")
                self.assertEqual((client.outcomes("shop"), other.called), (expected, False))

    def test_a_raised_response_counts_by_its_status(self):
        client, redirect = FakeClient(), error_of("werkzeug.HTTPException werkzeug.RequestRedirect", code=308)
        for error in (web.HTTPNoContent(), web.HTTPFound("/"), redirect, web.HTTPForbidden(), web.HTTPBadGateway()):
            self.assertRaises(type(error), client.service("shop").call, end_with, error)
        self.assertEqual([each.result for each in client.outcomes("shop")], ["success"] * 3 + ["ignored", "failure"])

    def test_the_name_alone_does_not_make_it_control_flow(self):
        client = FakeClient()
        error = named("Retry")
        self.assertRaises(type(error), client.service("shop").call, end_with, error)
        self.assertEqual(client.outcomes("shop"), [("failure", "retry")])

    def test_best_of_tries_no_other_function(self):
        task = mock.Mock(side_effect=error_of("dramatiq.errors.Retry"))
        self.assertRaises(type(task.side_effect), breakerd.BestOf(task, task))
        self.assertEqual(task.call_count, 1)
