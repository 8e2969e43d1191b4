"""Inner guards after a trip, and loops of instant failures."""

from unittest import mock

import breakerd
from breakerd.link.session import Session
from breakerd.testing import FakeClient

from ..stage import PATIENCE, Stage, wait_for
from .test_nesting import COUNTING, succeeds, work

TRIPPING = "failure_threshold: 1, recovery_timeout: 10m"


class Honouring(Stage):
    def check_transaction(self, client, wait=0):
        service, events = client.service("database", wait=wait), []
        client.listen(events.append)
        with service.acquire():
            self.assertRaises(ConnectionResetError, service.call, work, True)
            wait_for("a trip", lambda: service.state() == "open")
            unguarded = client.counters.unguarded
            for _ in range(9):
                self.assertRaises(ConnectionResetError, service.call, work, True)
            with service.acquire() as permit:
                self.assertFalse(permit.may_retry)
            for _ in range(10):
                self.assertRaises(ConnectionResetError, service.call, service.guard(work), True)
            client.flush(PATIENCE)
            self.assertEqual((client.counters.rejected, client.counters.unguarded), (0, unguarded))
            self.assertFalse([event for event in events if isinstance(event, breakerd.CallRejected)])
            self.assertRaises(breakerd.Rejected, client.service("database").call, work, False)

    def test_inner_guards_run_until_ten_in_a_row_have_failed(self):
        self.check_transaction(self.client(self.agent(TRIPPING)))
        self.check_transaction(self.client(self.agent(TRIPPING)), wait=PATIENCE)
        self.check_transaction(self.asking_client(self.agent(TRIPPING)))

    def test_without_an_agent(self):
        local = breakerd.Client(self.agent().folder / "absent", local_breaker=breakerd.LocalBreaker(1, 600))
        self.addCleanup(local.close)
        self.check_transaction(local)
        fake = FakeClient()
        fake.open_after("database", 1)
        self.check_transaction(fake)

    def test_deeper_concurrent_and_forced_calls_are_rejected(self):
        for connect in (self.client, self.asking_client):
            agent = self.agent(TRIPPING)
            client = connect(agent)
            service = client.service("database")
            with service.acquire():
                succeeds(service.call, work, True)
                wait_for("a trip", lambda service=service: service.state() == "open")
                self.assertRaises(breakerd.Rejected, client.service("database/a").acquire)
                first = service.acquire()
                self.assertRaises(breakerd.Rejected, service.acquire)
                first.success()
                agent.ask("force-open", "database")
                wait_for("a rejection", lambda service=service: not succeeds(service.call, work, False))


class TightLoop(Stage):
    def test_ten_unconfirmed_failures_in_a_row_ask_the_agent(self):
        client = self.client(self.agent(COUNTING))
        service = client.service("payments")
        self.by_page(service)
        with mock.patch.object(Session, "awaits_answers", True), mock.patch.object(client, "ask", wraps=client.ask) as ask:
            for calls, asked in (([True] * 9 + [False] + [True] * 10, 0), ([True] * 10, 1)):
                for fails in calls:
                    succeeds(service.call, work, fails)
                    self.flush(client)
                self.assertEqual(ask.call_count, asked)
