"""Synchronous choices with the option `repeatable`, and the rule of lateness."""

import math
from contextlib import suppress
from unittest import mock

import httpx
import tenacity

import breakerd
from breakerd.choose import weights
from breakerd.repeat import lateness
from breakerd.testing import FakeClient

from ..stage import Stage

ALL = ["a", "b", "c"]

SUCCESS, REFUSED = ("success", None), ("failure", "connection_refused_error")


def response(status, **headers):
    return httpx.Response(status, headers=headers, content=iter([b"body"]))


def make_prompt(client, path="pay"):
    """Makes calls late after 10 ms, however busy the machine is."""
    for _ in range(lateness.SAMPLES_MAX):
        client._lateness_of(path).record_success(0)


class RepeatStage(Stage):
    def setUp(self):
        self.fake, self.called = FakeClient(), []
        self.pay = self.fake.service("pay")
        make_prompt(self.fake)

    def choose(self, *endings, offered=ALL, **options):
        """The attempts return or raise the endings in turn."""
        rest = list(endings)

        def call(instance):
            self.called.append(instance)
            if isinstance(ending := rest.pop(0), BaseException):
                raise ending
            return ending

        return self.pay.choose_in_order(offered, call, **{"repeatable": True, **options})


class Rule(Stage):
    def test_late_follows_the_recent_successes(self):
        state, seen = lateness.Lateness(), []
        for seconds in (*range(1, 11), *[0] * 100):
            state.record_success(seconds)
            seen.append(state.late_after)
        self.assertEqual([seen[8], seen[9], seen[18], seen[-1]], [math.inf, 13.5, 13.5, 0.01])
        self.assertEqual([state.spend() for _ in range(6)], [True] * 5 + [False])


class Synchronous(RepeatStage):
    def test_a_failure_is_repeated_on_the_next_entry_and_closed(self):
        failed = response(500)
        self.assertEqual(self.choose(failed, "ok", fallback=self.fail, on_failure=True), "ok")
        self.assertEqual((self.called, failed.is_closed), (["a", "b"], True))
        self.assertEqual(self.fake.outcomes("pay"), [("failure", "http_500"), SUCCESS])

    def test_only_a_success_replaces_the_first_result(self):
        for status in (404, 502):
            first, second = response(500), response(status)
            self.assertIs(self.choose(first, second), first)
            self.assertEqual((first.read(), second.is_closed), (b"body", True))
        self.assertRaises(KeyError, self.choose, KeyError(), OSError())
        self.assertRaises(KeyboardInterrupt, self.choose, KeyError(), KeyboardInterrupt())

    def test_some_endings_are_final(self):
        asks_to_wait = response(500, **{"retry-after": "0"})
        carried = httpx.HTTPStatusError("", request=None, response=asks_to_wait)
        rejected = breakerd.Rejected("other", "open", "", "own", None)
        for ending in (response(404), response(429), asks_to_wait, carried, rejected, TimeoutError(), SystemExit()):
            with suppress(BaseException):
                self.choose(ending, "ok")
        self.assertEqual(self.called, ["a"] * 7)

    def test_it_needs_the_option_another_instance_and_a_closed_breaker(self):
        self.assertRaises(OSError, self.choose, OSError(), "ok", repeatable=False)
        self.assertRaises(OSError, self.choose, OSError(), "ok", offered=["a", "http://a"])
        with mock.patch.object(self.fake, "_weights", return_value=(weights.Weights({}, spread=1), None)):
            self.assertRaises(OSError, self.choose, OSError(), "ok")
        self.fake.open_after("pay", 4)
        self.assertRaises(OSError, self.choose, OSError(), "ok")
        self.assertEqual(self.fake.rejections("pay"), 0)
        self.assertEqual(self.choose(fallback=lambda: "later"), "later")

    def test_classify_decides_and_the_fallback_runs_once(self):
        fallback = mock.Mock()
        options = {"classify": {"bad": "failure"}.get, "fallback": fallback, "on_failure": True}
        self.assertEqual(self.choose("bad", "ok", **options), "ok")
        self.choose("bad", "bad", **options)
        fallback.assert_called_once()

    def test_a_retry_loop_shares_the_budget(self):
        retries = self.pay.retries(backoff=0)
        retrying = tenacity.Retrying(retry=retries.retry, wait=retries.wait)
        for number in range(100):
            retrying(self.choose, response(500), response(500), offered=[f"a{number}", f"b{number}"])
        self.assertIn(len(self.called), range(119, 122))
