"""A mistake of the application affects one call."""

from unittest import mock

import breakerd
from breakerd.base import mistakes
from breakerd.testing import FakeClient

from ..stage import DEADLINE, Agent, Stage


class Mistakes(Stage):
    @mock.patch.dict(mistakes._quiet_until, clear=True)
    def test_bad_values_are_logged_once_and_their_calls_count(self) -> None:
        agent = self.agent()
        with self.assertLogs("breakerd") as logs:
            client = breakerd.Client(agent.socket, DEADLINE, "\ud800")
            self.addCleanup(client.close)
            for method in ("failure", "throttled", "answered") * 2:
                with client.service("pay").acquire() as permit:
                    getattr(permit, method)(object())
        self.assertEqual((len(logs.output), agent.counted("pay", 6)["window"]["failed"], client.counters.connects), (4, 4, 1))

    def test_a_refused_name_is_logged_once_and_is_no_outage(self) -> None:
        agent = Agent(config="unknown_services: refuse\nservices: {pay: {}}")
        self.addCleanup(agent.remove)
        for name, reason in (("stock", "unknown_services: refuse"), ("pay\u200b", "invisible")):
            for wait in (0, 1):
                with self.subTest(name=name, wait=wait), mock.patch.dict(mistakes._quiet_until, clear=True):
                    client = self.client(agent)
                    with self.assertLogs("breakerd") as logs:
                        for _ in range(30):
                            self.assertEqual(client.service(name, wait=wait).call(int), 0)
                    (message,) = logs.output
                    self.assertIn(f"does not guard {name!r}", message)
                    self.assertIn(reason, message)
                    self.assertEqual(client.counters.unguarded, 30)

    def test_an_exception_without_a_message_reaches_the_caller(self) -> None:
        unprintable = type("Unprintable", (OSError,), {"__str__": lambda _: 1 / 0})
        self.assertRaises(unprintable, FakeClient().service("pay").call, mock.Mock(side_effect=unprintable))

    def test_the_double_rejects_the_names_that_the_agent_rejects(self) -> None:
        agent, fake = self.agent(), FakeClient()
        for name in (
            "GET /users",
            "/api",
            "http://a",
            "a/b/c/d/e",
            "é" * 101,
            "a\u200b",
            "\ufeffa",
            "a\u200db",
            "a\ufe0f",
            "\ufdd0",
        ):
            self.assertFalse(agent.ask("force-open", name), name)
            for method in (fake.service, fake.open_breaker, fake.close_breaker, fake.outcomes, fake.rejections):
                self.assertRaisesRegex(ValueError, "not a valid service name", method, name)
        for name in ("größe/[::1]:80", "\u2764\ufe0f", "\u0645\u200c\u062e", "1\ufe0f\u20e3"):
            self.assertTrue(agent.ask("force-open", name), name)
            self.assertEqual(fake.service(name).path, name)
