"""The agent's totals and percentiles follow the calls."""

import subprocess
from unittest import mock

import breakerd

from ..stage import PATIENCE, PROGRAM, Stage, end_after, wait_for


class Totals(Stage):
    """The agent's totals follow the calls."""

    def test_calls_in_flight_at_a_trip_count_but_not_in_the_window(self) -> None:
        agent = self.agent("failure_threshold: 3, recovery_timeout: 10m")
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        for permit in [service.acquire() for _ in range(40)]:
            permit.timeout()
            self.flush(client)
        status = agent.service("payments")
        self.assertEqual((status["state"], status["window"]["failed"], status["dropped"]), ("open", 3, 37))
        self.assertEqual(agent.history("payments", "calls", "failed"), (first + 40, 40))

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
        self.flush(client)
        self.assertEqual(agent.service("payments")["state"], "closed")
        self.assertEqual(agent.history("payments", "calls", "failed"), (first + 11, 10))

    def test_a_failure_of_half_a_second_or_more_is_reported_with_its_duration(self) -> None:
        client = self.client(self.agent())
        service = client.service("payments")
        self.by_page(service)
        self.flush(client)
        with mock.patch.object(client._session, "_fields", wraps=client._session._fields) as sent:
            for took_us in (499_999, 500_000, 1_234_567):
                end_after(service.acquire(), took_us, breakerd.Permit.failure, "http_503")
            self.flush(client)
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
        self.assertTrue(rejected.exception.is_drill and client.flush(PATIENCE))
        self.assertEqual(agent.history("payments", "refused", "fallbacks"), (2, 0))
