"""The work of reporting follows the calls, not the clock or the number of names. These tests count that work."""

import math
import unittest
from collections import Counter
from unittest import mock

import breakerd
from breakerd.base import wire
from breakerd.call import page
from breakerd.choose import weights
from breakerd.link import reporter, tallies
from breakerd.outcome.results import FAILURE, SERVICE, SUCCESS
from breakerd.wait import queues

NAMES = [f"host-{number}" for number in range(50)]


def spy(test, owner, method):
    """Returns a list that gets the instance of each call of a method."""
    calls, original = [], getattr(owner, method)
    patch = mock.patch.object(owner, method, lambda self, *args: calls.append(self) or original(self, *args))
    patch.start()
    test.addCleanup(patch.stop)
    return calls


class Clocked(unittest.TestCase):
    """Steps the clock of some modules."""

    def stop_clock(self, *modules):
        self.now = 1_000.0
        for module in modules:
            patch = mock.patch.object(module, "monotonic", lambda: self.now)
            patch.start()
            self.addCleanup(patch.stop)


class Visits(Clocked):
    """The tallies of a connection, without its thread."""

    def setUp(self):
        self.stop_clock(tallies, page)
        self.tallies, self.client = tallies.Tallies(), breakerd.Client("/nowhere")
        self.words = memoryview(bytearray(8 * 10)).cast("Q")
        self.words[page.PAGE_HEADER] = 1 << page.TENANT_AT | page.ALL_PPM

    def service(self, path):
        service, connection = self.client.service(path), mock.Mock(is_over=False, note_calls=self.tallies.stir)
        service.place(tally := page.Tally(service, connection, page.Slot(self.words, (wire.LOCATED, 0, 1, None, None), 0)))
        self.tallies.add(tally)
        return service

    def reports(self, service, rate, seconds=2):
        """Makes calls at a steady rate, and returns the number of successes in each report."""
        reports = []
        for _ in range(rate * seconds):
            service.call(int)
            self.now += 1 / rate
            if self.now >= self.tallies.due_at() + 1e-6:
                reports.append(sum(repeat for _, _, repeat in self.tallies.visit_due().outcomes))
        return reports

    def test_rare_calls_cost_one_visit_each(self):
        service, visited = self.service("pay"), spy(self, page.Tally, "news")
        self.assertEqual((self.reports(service, rate=5), len(visited)), ([1] * 10, 10))
        self.now += reporter.INTERVAL_MAX
        self.tallies.visit_due()
        self.assertEqual((self.tallies.due_at(), len(visited)), (math.inf, 10))

    def test_a_steady_caller_holds_back_about_ten_successes(self):
        service = self.service("pay")
        for rate in (100, 300, 900):
            self.assertLessEqual(set(self.reports(service, rate)[2:]), {10, 11, 12}, rate)

    def test_a_restricted_service_is_reported_promptly(self):
        service = self.service("pay")
        self.words[page.PAGE_HEADER] -= 1
        service.placed.draws(page.ALL_PPM - 1)
        self.assertEqual(set(self.reports(service, rate=50)), {1})

    def test_a_failure_does_not_overtake_the_successes_of_other_endpoints(self):
        bad, good = self.service("pay/refund"), self.service("pay/charge")
        good.call(int)
        bad.acquire().failure("http_503")
        outcomes = self.tallies.visit_due("pay/refund").outcomes
        self.assertEqual([(path, call[0]) for path, call, _ in outcomes], [("pay/charge", SUCCESS), ("pay/refund", FAILURE)])

    def test_a_quiet_service_is_visited_only_to_leave_the_page(self):
        services, visited = [self.service(name) for name in NAMES], spy(self, page.Tally, "news")
        for service in services:
            service.call(int)
        for _ in range(50):
            self.tallies.visit_due()
            self.now += reporter.INTERVAL_MAX
        self.assertEqual(set(Counter(visited).values()), {3})
        self.assertEqual(([service.placed for service in services], bool(self.tallies)), ([None] * len(NAMES), False))


class Subscriptions(Clocked):
    def setUp(self):
        self.stop_clock(weights)
        self.feed = weights.WeightFeed(mock.Mock())
        self.feed.subscribe("pay", 2)
        self.pay = self.feed.subscriptions["pay"]
        self.pay.weights = weights.Weights({}, slow_after=0.05)
        self.frames()

    def frames(self):
        """Returns the durations in the reports that are due."""
        fields = mock.Mock(side_effect=lambda call: call[:4])
        list(self.feed.frames(fields))
        return [call.args[0][1] for call in fields.call_args_list]

    def test_the_thread_wakes_when_a_call_becomes_overdue(self):
        began = self.now
        self.pay.time_call("call", "a")
        self.feed.wake_within.assert_called_once_with(0.05)
        self.now += 0.02
        self.frames()
        self.assertEqual(self.feed.due_at(), began + 0.05)
        self.now += 0.031
        self.frames()
        self.assertEqual((self.pay.on_time, self.feed.due_at()), ({}, math.inf))

    def test_a_slow_answer_does_not_lend_its_duration_to_fast_ones(self):
        for took_us in (20_000, 300_000, 20_100):
            self.pay.report("a", (SUCCESS, took_us, None, SERVICE, ()))
        self.assertEqual(self.frames(), [20_100, 300_000])

    def test_only_a_subscription_that_is_not_renewed_ends(self):
        self.feed.subscribe("search", 2)
        for _ in range(3):
            self.now += weights.PUSHED_FOR / 2
            self.pay.offer(2)
            self.frames()
        self.assertEqual(list(self.feed.subscriptions), ["pay"])


class WaitQueues(Clocked):
    def test_only_queues_that_have_changed_or_are_due_are_visited(self):
        self.stop_clock(queues)
        waiting = queues.Queues()
        lanes = [waiting.arrive(name, 1_000, None) for name in NAMES]
        self.assertEqual(len(waiting.reports(is_urgent=False)), len(NAMES))
        self.assertEqual(waiting.due_at(), self.now + queues.REPORT_INTERVAL)
        visited = spy(self, queues.Queue, "has_changed")
        waiting.count_rejection(lanes[7])
        self.now += queues.CHANGE_INTERVAL
        self.assertEqual((len(waiting.reports(is_urgent=False)), visited), (1, [lanes[7].queue]))
        self.now += queues.REPORT_INTERVAL
        self.assertEqual((waiting.reports(is_urgent=False), waiting.due_at()), ([], math.inf))
