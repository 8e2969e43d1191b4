"""The rules that name and pick instances."""

import contextvars
import unittest
from collections import Counter
from unittest import mock

from breakerd.choose import instances
from breakerd.choose.picker import Picker
from breakerd.choose.weights import Standing, Weights

PICKS = 6_000


class Picks(unittest.TestCase):
    def setUp(self):
        self.siblings = instances.Instances()

    def pick(self, offered="abc", is_ordered=False, spread=0.0, **weights):
        picker = Picker(self.siblings, offered, is_ordered=is_ordered)
        picker.weights = Weights({name: Standing(weight, weight < 0.5) for name, weight in weights.items()}, spread=spread)
        return picker.pick(lambda _: True).given

    def assert_shares(self, shares, **options):
        picks = Counter(self.pick(**options) for _ in range(PICKS))
        for name, share in zip("abc", shares, strict=True):
            self.assertAlmostEqual(picks[name] / PICKS, share, delta=0.04 if share else 0)

    def test_shares_follow_the_weights(self):
        self.assert_shares((1 / 3, 1 / 3, 1 / 3))
        self.assert_shares((0.1, 0.45, 0.45), a=0.3)
        self.assert_shares((0, 0.25, 0.75), a=0, b=1e-6, c=3e-6)
        self.assert_shares((0, 0.5, 0.5), a=0, b=1e-6, spread=1)

    def test_load_matters_only_without_an_order(self):
        self.siblings.get("a").calls.add(1)
        self.assert_shares((0, 0.5, 0.5))
        self.assert_shares((1, 0, 0), is_ordered=True, a=0.5, spread=1)

    def test_a_failing_primary_gets_one_call_of_its_trickle_at_a_time(self):
        self.assert_shares((0.25, 0.75, 0), is_ordered=True, a=0.25)
        self.assert_shares((0, 1, 0), is_ordered=True, a=0, b=1e-18, c=1e-18)
        self.siblings.get("a").calls.add(1)
        self.assert_shares((0, 1, 0), is_ordered=True, a=0.25)

    def test_a_failure_moves_the_next_choice_of_the_caller_and_of_the_process(self):
        for _ in range(50):
            self.siblings.avoid_next(self.siblings.get("a"))
            self.assertEqual(contextvars.Context().run(self.pick, "ab"), "b")
            contextvars.Context().run(self.siblings.avoid_next, self.siblings.get("b"))
            self.assertEqual(self.pick("ab"), "b")
        self.siblings.avoid_next(self.siblings.get("a"))
        self.assertEqual(self.pick("ab", b=1e-18), "a")

    def test_spread_calls_do_not_avoid_a_failed_instance(self):
        picks = set()
        for _ in range(50):
            self.siblings.avoid_next(self.siblings.get("a"))
            picks.add(self.pick("ab", spread=1))
        self.assertEqual(picks, {"a", "b"})

    def test_a_long_list_is_not_read_and_its_table_is_bounded(self):
        offered, table = list(map(str, range(10_000))), self.siblings._by_given
        busy = self.pick(offered)
        self.assertEqual(len(table), 2)
        table[busy].calls.add(1)
        with mock.patch.multiple(instances, INSTANCES_MAX=3, IDLE_MAX=0, SWEEP_INTERVAL=0):
            self.assertIn(self.pick("abc"), "abc")
            self.assertEqual(len(table), 3)
            self.siblings.forget_idle()
        self.assertEqual(list(table), [busy])
