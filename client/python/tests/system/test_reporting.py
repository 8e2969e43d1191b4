"""The work of the reporting thread follows the calls, not the clock or the number of names. These tests count that work."""

import itertools
import math
import time
import unittest
from unittest import mock

import breakerd
from breakerd.call import page
from breakerd.choose import weights
from breakerd.link import reporter, session

from ..logic.test_reporting import NAMES, spy
from ..stage import Stage, wait_for
from ..windows import HOUR


@mock.patch.object(page, "IDLE_MAX", math.inf)
class Thread(Stage):
    def setUp(self):
        self.host = self.agent()
        self.caller = self.client(self.host)

    def settle(self):
        """Waits until the thread sleeps for longer than any test."""
        thread = self.caller._session._reporter
        wait_for("the thread to sleep", lambda: time.monotonic() + HOUR / 2 < thread._due_at < math.inf)

    @mock.patch.object(session, "WATCH_INTERVAL", HOUR)
    def test_a_call_wakes_it_and_costs_no_visit_to_other_services(self):
        services = [self.caller.service(name) for name in NAMES]
        calls = [self.by_page(service) for service in services]
        self.settle()
        visited = spy(self, page.Tally, "news")
        services[7].call(int)
        self.host.counted(NAMES[7], calls[7] + 1)
        self.settle()
        self.assertEqual({tally.path for tally in visited}, {NAMES[7]})

    @mock.patch.object(session, "WATCH_INTERVAL", HOUR)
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

    @mock.patch.object(session, "WATCH_INTERVAL", HOUR)
    def test_a_choice_costs_no_search_in_other_subscriptions(self):
        services = [self.caller.service(name) for name in NAMES]
        for service in services:
            service.choose(["a", "b"], str)
        self.settle()
        searched = spy(self, weights.Subscription, "report_overdue")
        services[7].choose(["a", "b"], lambda _: wait_for("a search", lambda: searched))
        self.settle()
        self.assertEqual({subscription._path for subscription in searched}, {NAMES[7]})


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
