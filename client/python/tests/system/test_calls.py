"""Ordinary calls against one agent."""

import threading
from unittest import mock

import breakerd
from breakerd.call import page

from ..stage import Stage, end_after, wait_for


class Calls(Stage):
    """Ordinary calls against one agent."""

    def test_every_call_is_counted_whoever_makes_it(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)

        def call() -> None:
            for _ in range(5_000):
                with service.acquire() as permit:
                    assert permit.guarded and permit.may_retry

        threads = [threading.Thread(target=call) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        told = agent.counted("payments", first + 20_000)
        self.assertEqual(
            (told["granted"], told["window"]["total"], told["window"]["failed"]), (first + 20_000, first + 20_000, 0)
        )
        counters = client.counters
        self.assertEqual((counters.granted, counters.unguarded, counters.reports_lost), (first + 20_000, 0, 0))
        self.assertGreaterEqual(counters.by_page, 20_000)

    def test_every_call_is_counted_over_the_socket(self) -> None:
        agent = self.agent()
        client = self.asking_client(agent)
        service = client.service("payments")
        for _ in range(500):
            service.acquire().success()
        told = agent.counted("payments", 500)
        self.assertEqual((told["granted"], told["window"]["total"], told["in_flight"]), (500, 500, 0))
        self.assertEqual((client.counters.granted, client.counters.by_page), (500, 0))

    def test_failures_open_it_for_every_client_and_it_says_why(self) -> None:
        agent = self.agent("failure_threshold: 3, recovery_timeout: 10m")
        failing, other = self.client(agent), self.client(agent)
        watched = other.service("payments")
        self.by_page(watched)
        self.by_page(failing.service("payments"))
        for _ in range(3):
            with self.assertRaises(ConnectionResetError), failing.service("payments").acquire():
                raise ConnectionResetError

        def refused(service: breakerd.Service) -> breakerd.Rejected | None:
            try:
                service.acquire().cancel()
            except breakerd.Rejected as rejected:
                return rejected
            return None

        by_page = wait_for("a refusal by the page", lambda: refused(watched))
        by_agent = refused(self.asking_client(agent).service("payments"))
        assert by_agent is not None
        for rejected in (by_page, by_agent):
            self.assertEqual((rejected.service, rejected.state, rejected.evidence), ("payments", "open", "own"))
            self.assertTrue(rejected.retry_after and 300 < rejected.retry_after <= 600, rejected.retry_after)
            self.assertEqual(str(rejected), "calls to payments are rejected: 3 failures in a row (limit 3)")
        wait_for("refusals to be told", lambda: agent.service("payments")["rejected"] >= 2)
        self.assertEqual(agent.service("payments")["window"]["consecutive_failures"], 3)

    def test_probes_close_it_again(self) -> None:
        agent = self.agent("failure_threshold: 1, recovery_timeout: 300ms, success_threshold: 2, ramp: off")
        client = self.client(agent)
        service = client.service("payments")
        self.by_page(service)
        service.acquire().failure("http_503")
        wait_for("the failure to be heard", lambda: agent.service("payments")["state"] != "closed")

        def probe() -> breakerd.Permit | None:
            try:
                return service.acquire()
            except breakerd.Rejected:
                return None

        dropped = wait_for("a probe", probe)
        self.assertTrue(dropped.guarded and not dropped.may_retry)
        del dropped
        for _ in range(2):
            wait_for("the next", probe).success()
        wait_for("it to close", lambda: agent.service("payments")["state"] == "closed")
        wait_for("calls by the page", lambda: (permit := probe()) is not None and permit.may_retry)

    def test_slow_calls_are_told_from_fast_ones(self) -> None:
        agent = self.agent("failure_criteria: {slow_call_rate: 100%, slow_call_duration: 50ms}")
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        fast, slow = service.acquire(), service.acquire()
        end_after(fast, 49_000)
        end_after(slow, 51_000)
        self.assertEqual(agent.counted("payments", first + 2)["window"]["slow"], 1)

    def test_ignored_dropped_and_interrupted_calls_are_not_counted(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        service.acquire().ignored()
        service.acquire()
        with self.assertRaises(KeyboardInterrupt), service.acquire():
            raise KeyboardInterrupt
        with service.acquire() as permit:
            permit.timeout()
        wait_for("the grants to be told", lambda: agent.service("payments")["granted"] == first + 4)
        window = agent.counted("payments", first + 1)["window"]
        self.assertEqual((window["total"], window["timeouts"]), (first + 1, 1))

    def test_a_call_that_outlasts_idle_services_is_known_and_counted(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        with mock.patch.object(page, "IDLE_MAX", 0.02):
            good, bad = service.acquire(), service.acquire()
            wait_for("the calls to be known", lambda: agent.service("payments")["in_flight"] == 2)
            good.success()
            bad.failure("http_503")
            window = agent.counted("payments", first + 2)["window"]
            wait_for("the service to leave the page", lambda: service.placed is None)
            wait_for("their end to be known", lambda: agent.service("payments")["in_flight"] == 0)
        self.assertEqual((window["total"], window["failed"]), (first + 2, 1))

    def test_failures_between_successes_are_no_row_of_failures(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        for call in range(10_000):
            permit = service.acquire()
            permit.success() if call % 5 else permit.failure("http_503")
            # The agent must not fall too far behind.
            if call % 100 == 99:
                self.flush(client)
        window = agent.counted("payments", first + 10_000)["window"]
        self.assertEqual((window["total"], window["failed"]), (first + 10_000, 2_000))

    def test_names_that_are_none_are_refused_at_once(self) -> None:
        client = breakerd.Client("/nowhere")
        self.assertEqual(client.service("a/b/c/d").path, "a/b/c/d")
        self.assertEqual(len(client.service("x" * 200).path), 200)
        for name in ("", "a b", "a//b", "/a", "a/b/c/d/e", "x" * 201, "a*", "a\n", "a/", "\x7f", "\ud800"):
            self.assertRaises(ValueError, client.service, name)
        for deadline in (0, -1, 3601, float("nan")):
            self.assertRaises(ValueError, breakerd.Client, "/nowhere", deadline)
