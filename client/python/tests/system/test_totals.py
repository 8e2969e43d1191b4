"""The agent's totals and percentiles follow the calls."""

import subprocess
import unittest
from unittest import mock

import breakerd
from breakerd.call import page

from ..stage import PROGRAM, Stage, wait_for


class Totals(Stage):
    """The agent's totals follow the calls."""

    def test_calls_in_flight_at_a_trip_count_but_not_in_the_window(self) -> None:
        agent = self.agent("failure_threshold: 3, recovery_timeout: 1m")
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        for permit in [service.acquire() for _ in range(40)]:
            permit.timeout()
            self.assertTrue(client.flush(5))
        status = agent.service("payments")
        self.assertEqual((status["state"], status["window"]["failed"], status["dropped"]), ("open", 3, 37))
        figures = agent.ask("history", "payments")["stretches"][-1]["figures"]
        self.assertEqual((figures["calls"], figures["failed"]), (first + 40, 40))

    def test_calls_that_outlast_an_outage_count_but_do_not_trip_the_breaker_again(self) -> None:
        agent = self.agent("failure_threshold: 3")
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        service.acquire().ignored()
        permits = [service.acquire() for _ in range(10)]
        for verb in ("force-open", "force-close"):
            agent.ask(verb, "payments")
        for permit in permits:
            permit.timeout()
        self.assertTrue(client.flush(5))
        self.assertEqual(agent.service("payments")["state"], "closed")
        figures = agent.ask("history", "payments")["stretches"][-1]["figures"]
        self.assertEqual((figures["calls"], figures["failed"]), (first + 11, 10))

    def test_a_failure_of_half_a_second_or_more_is_reported_with_its_duration(self) -> None:
        client = self.client(self.agent())
        service = client.service("payments")
        self.by_page(service)
        wait_for("a flush", client.flush)
        with mock.patch.object(client._session, "_fields", wraps=client._session._fields) as sent:
            for took_us in (499_999, 500_000, 1_234_567):
                permit = service.acquire()
                with mock.patch("breakerd.permit.monotonic_ns", return_value=permit._began + took_us * 1000):
                    permit.failure("http_503")
            wait_for("a flush", client.flush)
        self.assertEqual([call.args[0][1] for call in sent.call_args_list], [None, 500_000, 1_200_000])

    def test_a_drill_rejects_calls_but_its_fallbacks_are_not_history(self) -> None:
        agent = self.agent()
        with (agent.folder / "config.yaml").open("a") as config:
            config.write("\ndrills: on\n")
        agent.ask("reload")
        client = self.client(agent)
        service = client.service("payments")
        self.by_page(service)
        command = [PROGRAM.with_name("breakerctl"), "--socket", agent.socket, "drill", "payments", "--for", "1m"]
        drill = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(drill.wait)
        self.addCleanup(drill.kill)
        call = service.guard(lambda: False, fallback=lambda: True)
        wait_for("the drill to begin", call)
        with self.assertRaises(breakerd.Rejected) as rejected:
            service.acquire()
        self.assertTrue(rejected.exception.is_drill and client.flush(5))
        figures = agent.ask("history", "payments")["stretches"][-1]["figures"]
        self.assertEqual((figures["refused"], figures["fallbacks"]), (2, 0))


class Samples(unittest.TestCase):
    """Latencies are sampled without bias."""

    def test_a_few_latencies_are_all_reported_in_order(self) -> None:
        reported = [(call[1], calls) for call, calls in page.sampled([3_000, 1_000, 2_000], 8)]
        self.assertEqual(reported, [(3, 1), (1, 1), (2, 1)])

    def test_slow_calls_keep_their_share_wherever_they_fall_in_a_report(self) -> None:
        for first in (0, 50, 97):
            took = [500_000_000 if first <= call < first + 3 else 10_000_000 for call in range(100)]
            reported = [entry for _ in range(5_000) for entry in page.sampled(took, 8)]
            self.assertEqual(sum(calls for _, calls in reported), 500_000)
            self.assertAlmostEqual(sum(calls for call, calls in reported if call[1] == 500_000), 15_000, delta=2_500)
