"""How long calls take when the agent is gone or stands still."""

import signal
import time

from ..stage import Measurement, wait_for

SLACK = 1.0  # Seconds that a machine may add to a deadline.


class Losses(Measurement):
    def test_a_missing_agent_is_known_at_once(self) -> None:
        agent = self.agent()
        service = self.client(agent).service("payments")
        self.by_page(service)
        agent.kill()
        wait_for("calls without a word", lambda: not service.acquire().guarded)
        began = time.monotonic()
        for _ in range(200):
            service.acquire().success()
        self.assertLess(time.monotonic() - began, SLACK)

    def test_an_agent_that_stands_still_costs_the_deadline_once(self) -> None:
        agent = self.agent()
        client = self.client(agent, deadline=0.05)
        service = client.service("payments")
        wait_for("calls by the page", lambda: service.acquire().guarded and service.placed)
        agent.process.send_signal(signal.SIGSTOP)
        self.addCleanup(agent.process.send_signal, signal.SIGCONT)
        began = time.monotonic()
        unheard = client.service("other")
        self.assertFalse(unheard.acquire().guarded)
        for _ in range(100):
            self.assertFalse(unheard.acquire().guarded)
        self.assertLess(time.monotonic() - began, SLACK)
        self.assertEqual((client.counters.unguarded, client.counters.late), (101, 101))

        def is_missed() -> bool:
            permit = service.acquire()
            permit.success()
            return not permit.guarded

        wait_for("the agent to be missed", is_missed)
        self.assertLess(time.monotonic() - began, 2 + SLACK)
        agent.process.send_signal(signal.SIGCONT)
        wait_for("calls to be guarded again", lambda: service.acquire().guarded)
        wait_for("late grants to be given back", lambda: agent.service("other").get("in_flight", 0) == 0)
