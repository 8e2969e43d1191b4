"""Choices among instances that are out, and the queue of lookups."""

import unittest
from unittest import mock

from breakerd.base import wire
from breakerd.choose import choice, instances, notes, weights
from breakerd.testing import FakeClient

from ..stage import Stage
from .test_choose import ALL, picks, refuse


class Choices(Stage):
    def setUp(self):
        self.fake = FakeClient()
        self.pay, self.fake._report_test = self.fake.service("pay"), mock.Mock()

    def receive(self, *names):
        feed = weights.WeightFeed(mock.Mock())
        feed.subscribe("pay", len(ALL))
        entries = b"".join(wire.pack("tnnn", name, 1_000_000, False, False) for name in names)
        feed.receive(wire.WEIGHTS_MARKER + wire.pack("tnnnn", "pay", False, 0, 0, len(names)) + entries + b"\0")
        self.fake._weights = lambda *_: (feed.subscriptions["pay"].weights, None)

    def test_an_instance_that_is_out_is_only_the_last_resort(self):
        self.receive("a\x1fout")
        self.assertNotIn("a", picks(self.pay.choose, 100))
        self.assertEqual(self.pay.choose(["a"], str), "a")
        self.assertRaises(ConnectionRefusedError, self.pay.choose, ["a", "b"], lambda each: refuse(each, "b"), repeatable=True)

    def test_an_ordered_list_ignores_it_and_makes_no_tests(self):
        self.receive("b\x1ftest", "a\x1fout", "b\x1fout")
        self.assertEqual(picks(self.pay.choose_in_order, 5), "aaaaa")
        self.fake._report_test.assert_not_called()

    def test_the_next_call_tests_it_even_after_a_slow_permit(self):
        self.receive("a\x1ftest", "d\x1ftest", "a\x1fout", "d\x1fout")
        with mock.patch.object(choice, "PICK_LASTS", 0):
            self.assertEqual(picks(self.pay.choose, 50).rfind("a"), 0)
        self.fake._report_test.assert_called_once_with("pay", "a")

    def test_a_retry_is_no_test(self):
        self.receive("a\x1ftest", "a\x1fout")
        with mock.patch.object(instances, "OUT_TEST_INTERVAL", 0):
            self.assertRegex(picks(self.pay.choose, 4, refuse), "a[bc]a[bc]")

    def test_an_instance_that_is_not_out_is_not_tested(self):
        self.receive("a\x1ftest")
        picks(self.pay.choose, 20)
        self.fake._report_test.assert_not_called()


class Lookups(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.object(notes, "monotonic", return_value=100))

    def test_an_unchanged_answer_is_left_out_for_some_seconds(self):
        add = notes.Notes().add_lookup
        self.assertEqual([add("pay", "api:80", answer) for answer in ("ab", "ba", "a", "ab")], [True, False, True, True])
        self.assertTrue(add("pay", "other:80", "ab"))
        with mock.patch.object(notes, "REPEATED_AFTER", 0):
            self.assertTrue(add("pay", "api:80", "ab"))

    def test_a_long_answer_is_continued(self):
        (queue := notes.Notes()).add_lookup("pay", "api:80", [f"10.0.0.{n}:80" for n in range(65)])
        [[first, second]] = queue.unsent
        self.assertTrue(first.startswith(wire.LOOKUP + wire.pack("ttnnt", "pay", "api:80", False, 64, "10.0.0.0:80")))
        self.assertEqual(second, wire.LOOKUP + wire.pack("ttnnt", "pay", "api:80", True, 1, "10.0.0.64:80"))

    def test_the_queue_is_bounded(self):
        queue = notes.Notes()
        self.assertEqual(sum(queue.add_lookup("pay", f"api:{port}", "a") for port in range(1_000)), notes.UNSENT_MAX)
