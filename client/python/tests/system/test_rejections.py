"""The code and the retry hint of rejections that the library decides by itself."""

from contextlib import suppress
from unittest import mock

import breakerd
from breakerd.testing import FakeClient

from ..stage import PATIENCE, Agent, Stage, wait_for


def attempt(service: breakerd.Service) -> breakerd.Rejected | None:
    try:
        service.acquire().cancel()
    except breakerd.Rejected as rejected:
        return rejected
    return None


def begin_ramp(service: breakerd.Service) -> None:
    """Lets a tripped service recover by one probe."""

    def probe() -> breakerd.Permit | None:
        with suppress(breakerd.Rejected):
            return service.acquire()
        return None

    permit = wait_for("a probe", probe)
    # Without demand, a ramp would allow all calls. The agent averages it over at most eight seconds.
    for _ in range(1_000):
        attempt(service)
    assert service._client.flush(PATIENCE)
    permit.success()
    wait_for("the ramp", lambda: service.state() == "ramping")


class Rejections(Stage):
    def tripped(self, policy: str, deadline: float = PATIENCE) -> tuple[Agent, breakerd.Service]:
        agent = self.agent(f"failure_threshold: 1, success_threshold: 1, {policy}")
        client = self.client(agent, deadline)
        pay = client.service("pay")
        wait_for("the page", lambda: attempt(pay) or pay.placed)
        pay.acquire().failure("connect")
        wait_for("the trip", lambda: pay.state() in ("open", "half_open"))
        return agent, pay

    def rejection(self, service: breakerd.Service) -> breakerd.Rejected:
        with self.assertRaises(breakerd.Rejected) as caught:
            service.acquire()
        return caught.exception

    def test_an_open_breaker_has_a_code_before_its_cause_arrives(self) -> None:
        agent, pay = self.tripped("recovery_timeout: 10m", deadline=0.05)
        self.freeze(agent)
        self.assertEqual(self.rejection(pay).code, "breaker_open")
        agent.resume()
        wait_for("the cause", lambda: self.rejection(pay).code == "consecutive_failures")

    def test_a_call_beside_the_probe_has_a_code(self) -> None:
        _, pay = self.tripped("recovery_timeout: 100ms")
        wait_for("a probe to be due", lambda: pay.state() == "half_open")
        with pay._probe_turn:
            self.assertEqual(self.rejection(pay).code, "not_our_probe")

    def test_a_call_outside_the_share_of_a_ramp_has_a_code(self) -> None:
        _, pay = self.tripped("recovery_timeout: 100ms, ramp: {steps: [10%, 100%]}")
        begin_ramp(pay)
        self.assertEqual({rejected.code for _ in range(50) if (rejected := attempt(pay))}, {"ramping"})

    def test_the_end_of_the_hint_asks_the_agent_before_the_page_changes(self) -> None:
        agent, pay = self.tripped("recovery_timeout: 10m", deadline=0.05)
        self.freeze(agent)
        self.assertNotEqual(self.rejection(pay).code, "unconfirmed")
        with mock.patch("breakerd.service.seconds_until", return_value=0):
            self.assertEqual(self.rejection(pay).code, "unconfirmed")

    def test_the_test_double_has_a_code(self) -> None:
        client = FakeClient()
        client.open_breaker("pay")
        self.assertEqual(self.rejection(client.service("pay")).code, "test")
