"""The rule that says when a connection is bad, by its shared cases."""

import itertools
import json
import unittest
import weakref
from unittest import mock

from breakerd.balance import upstreams
from breakerd.balance.balancing import Link
from breakerd.outcome.results import RESULTS

from ..stage import ROOT


class SharedCases(unittest.TestCase):
    def test_each_step_retires_as_many_connections_as_listed(self):
        scenarios = json.loads((ROOT / "../../tests/data/retirement.json").read_text())["scenarios"]
        self.assertTrue(scenarios)
        for scenario in scenarios:
            with self.subTest(scenario["name"]), mock.patch.object(upstreams, "monotonic", return_value=0) as clock:
                upstream, named = upstreams.Upstream("api.test", 443), {}
                for step in scenario["steps"]:
                    clock.return_value, retired = max(clock.return_value, step.get("at_ms", 0) / 1e3), 0
                    for _ in range(step.get("times", 1)):
                        link = named.setdefault(step.get("on", object()), Link(upstream))
                        was_retired = link.is_retired
                        link.judge(RESULTS.index(step["result"]), step.get("kind"), step.get("took_ms", 0) * 1000)
                        retired += link.is_retired != was_retired
                    self.assertEqual(retired, step["retired"], step)


class Limits(unittest.TestCase):
    def test_tokens_return_with_time(self):
        self.enterContext(mock.patch.object(upstreams, "monotonic", lambda: now))
        now = 0
        upstream = upstreams.Upstream("api.test", 443)
        for now, tokens in ((0, 10), (1, 3), (100, 10)):
            self.assertEqual(sum(upstream.spend_token() for _ in range(20)), tokens, now)

    def test_a_hang_is_twice_the_slowest_recent_success(self):
        upstream = upstreams.Upstream("api.test", 443)
        for success_us, hang_us in ((0, 250_000), (1_000, 50_000), (400_000, 800_000)):
            upstream.note_success(success_us)
            self.assertEqual((upstream.is_hang(hang_us - 1), upstream.is_hang(hang_us)), (False, True))

    def test_surplus_and_idle_names_are_forgotten(self):
        self.enterContext(mock.patch.object(upstreams, "monotonic", itertools.count(step=1e-6).__next__))
        names = upstreams.Upstreams()
        kept = [weakref.ref(names.opening("a", port)) for port in range(upstreams.UPSTREAMS_MAX + 1)]
        self.assertEqual([bool(each()) for each in kept[:2]], [False, True])
        self.enterContext(mock.patch.object(upstreams, "IDLE_MAX", 0))
        names.opening("b", 1)
        self.assertFalse(any(each() for each in kept))
