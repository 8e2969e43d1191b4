"""The work of the reporting thread follows the calls, not the clock or the number of names. These tests count that work."""

import itertools
import math
import time
import unittest
from collections import Counter
from unittest import mock

import breakerd
from breakerd.base import wire
from breakerd.call import page
from breakerd.choose import weights
from breakerd.link import reporter, session, tallies
from breakerd.outcome.results import FAILURE, SERVICE, SUCCESS
from breakerd.wait import queues

from ..stage import PATIENCE, Stage, wait_for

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
        self.now = time.monotonic()
        for module in modules:
            patch = mock.patch.object(module, "monotonic", lambda: self.now)
            patch.start()
            self.addCleanup(patch.stop)


@mock.patch.object(page, "IDLE_MAX", math.inf)
class Thread(Stage):
    def setUp(self):
        self.host = self.agent()
        self.caller = self.client(self.host)

    def settle(self):
        """Waits until the thread sleeps for longer than any test."""
        thread = self.caller._session._reporter
        wait_for("the thread to sleep", lambda: time.monotonic() + PATIENCE < thread._due_at < math.inf)

    @mock.patch.object(session, "WATCH_INTERVAL", 3_600)
    def test_a_call_wakes_it_and_costs_no_visit_to_other_services(self):
        services = [self.caller.service(name) for name in NAMES]
        calls = [self.by_page(service) for service in services]
        self.settle()
        visited = spy(self, page.Tally, "news")
        services[7].call(int)
        self.host.counted(NAMES[7], calls[7] + 1)
        self.settle()
        self.assertEqual({tally.path for tally in visited}, {NAMES[7]})

    @mock.patch.object(session, "WATCH_INTERVAL", 3_600)
    def test_idle_client_reports_hang_dropped_permit_and_rejection(self):
        self.by_page(service := self.caller.service("pay"))
        self.settle()
        permit = service.acquire()
        wait_for("the call", lambda: self.host.service("pay")["in_flight"] == 1)
        del permit
        wait_for("its end", lambda: self.host.service("pay")["in_flight"] == 0)
        self.host.ask("force-open", "pay")
        self.settle()
        self.assertRaises(breakerd.Rejected, service.acquire)
        wait_for("the rejection", lambda: self.host.service("pay")["rejected"] == 1)

    @mock.patch.object(session, "WATCH_INTERVAL", 3_600)
    def test_a_choice_costs_no_search_in_other_subscriptions(self):
        services = [self.caller.service(name) for name in NAMES]
        for service in services:
            service.choose(["a", "b"], str)
        self.settle()
        searched = spy(self, weights.Subscription, "report_overdue")
        services[7].choose(["a", "b"], lambda _: wait_for("a search", lambda: searched))
        self.settle()
        self.assertEqual({subscription._path for subscription in searched}, {NAMES[7]})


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


class Waking(unittest.TestCase):
    def test_a_round_that_is_due_within_a_microsecond_is_never_missed(self):
        thread, rounds, left = reporter.Reporter(), mock.Mock(is_over=False), iter(range(10_000, -1, -1))

        def run_round(_delay):
            rounds.is_over = next(left) == 0
            thread.wake_within(3_600)
            return reporter.monotonic() + 3.5e-7

        rounds.run_round = run_round
        with mock.patch.object(reporter, "monotonic", itertools.count(0, 1e-7).__next__):
            thread.start(rounds)
            thread.wake()
            wait_for("all rounds", lambda: rounds.conclude.called)
