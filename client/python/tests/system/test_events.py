"""States, listeners and the local breaker, where they are specific to Python."""

import contextvars
import multiprocessing
import pickle
import threading
from collections.abc import Callable
from contextlib import suppress
from unittest import mock

from opentelemetry.sdk.trace import TracerProvider

import breakerd
from breakerd import local
from breakerd.testing import FakeClient

from ..stage import PATIENCE, ROOT, Agent, Stage, wait_for
from ..windows import impatient


class Events(Stage):
    def test_the_readme_example_marks_the_span(self) -> None:
        client = FakeClient()
        example = (ROOT / "README.md").read_text().split("## State and events\n\n```python")[1].split("```")[0]
        exec(example, {"breakerd": breakerd, "client": client})
        client.open_breaker("payments")
        with TracerProvider().get_tracer("test").start_as_current_span("checkout") as span:
            self.assertRaises(breakerd.Rejected, client.service("payments").acquire)
        self.assertEqual([dict(event.attributes) for event in span.events], [{"service": "payments", "state": "open"}])

    def test_a_listeners_rejected_call_causes_no_event(self) -> None:
        client, events = FakeClient(), []
        pay = client.service("pay")
        client.listen(lambda event: (events.append(type(event)), pay.acquire()))
        client.open_breaker("pay")
        self.assertRaises(breakerd.Rejected, pay.acquire)
        self.assertEqual(events, [breakerd.StateChanged, breakerd.CallRejected])

    def test_states_are_followed_without_the_page(self) -> None:
        agent, events = self.agent(), []
        client = self.asking_client(agent)
        remove = client.listen(events.append)
        self.assertEqual([client.service(name).state() for name in ("pay/a", "other")], ["closed"] * 2)
        agent.ask("force-open", "pay")
        self.assertEqual(wait_for("a change", lambda: events), [breakerd.StateChanged("pay/a", "closed", "forced_open")])
        agent.ask("disable", "other")
        self.assertEqual(client.service("other").state(), "disabled")
        remove()
        wait_for("the thread to end", lambda: all(thread.name != "breakerd-events" for thread in threading.enumerate()))

    def test_a_child_keeps_listeners_and_caches_whose_locks_were_held(self) -> None:
        agent, events = self.agent("fallback: {strategy: cached_response, max_age: 10m}"), []
        client = self.client(agent)
        client.listen(events.append)

        def classify(ending: object) -> str | None:
            return "failure" if isinstance(ending, ValueError) else None

        call = client.service("pay").policy_fallback(key=lambda _: "key", classify=classify)(int)
        call("7")

        def in_child() -> None:
            self.assertEqual(call("invalid").value, 7)
            agent.ask("force-open", "pay")
            wait_for("a change", lambda: events)

        child = multiprocessing.get_context("fork").Process(target=in_child, daemon=True)
        with client._rules["pay"].cache._lock:
            child.start()
        child.join(PATIENCE)
        self.assertEqual(child.exitcode, 0)

    def test_a_local_breaker_recovers_through_any_inner_guard(self) -> None:
        client = pickle.loads(pickle.dumps(breakerd.Client("/nonexistent", local_breaker=breakerd.LocalBreaker(1))))
        pay = client.service("pay")
        for inner in (client.service("pay/a").guard(int), lambda: contextvars.Context().run(pay.call, int)):
            with mock.patch.object(local, "monotonic", return_value=0) as clock:
                pay.acquire().timeout()
                self.assertRaises(breakerd.Rejected, pay.acquire)
                clock.return_value = 5
                with suppress(breakerd.Rejected):
                    pay.call(inner)
                self.assertEqual((pay.call(inner), pay.state()), (0, "closed"))

    def test_an_idle_local_breaker_becomes_half_open(self) -> None:
        client, states = breakerd.Client("/nonexistent", local_breaker=breakerd.LocalBreaker(1)), []
        self.addCleanup(client.listen(lambda event: states.append(event.new)))
        with mock.patch.object(local, "monotonic", return_value=0) as clock:
            client.service("other").state()
            client.service("pay").acquire().timeout()
            with mock.patch("breakerd.events.IDLE_MAX", 0), mock.patch.object(client, "_is_used", return_value=False):
                wait_for("only the open service to be followed", lambda: list(client._events._used_at) == ["pay"])
                clock.return_value = 5
                wait_for("the changes", lambda: states == ["open", "half_open"])
            self.assertEqual(client.service("pay").state(), "half_open")

    def test_a_local_breaker_continues_the_agents_outage(self) -> None:
        for end in (Agent.kill, self.freeze):
            with self.subTest(end.__name__):
                self.lose_agent_in_an_outage(end)

    def lose_agent_in_an_outage(self, end: Callable[[Agent], None]) -> None:
        agent, events = self.agent("failure_threshold: 1, recovery_timeout: 10m"), []
        client = breakerd.Client(agent.socket, local_breaker=breakerd.LocalBreaker(wait=600))
        self.addCleanup(client.close)
        pay, other = client.service("pay"), self.client(agent)
        other.service("pay").acquire().failure("connect")
        wait_for("the trip", lambda: pay.state() == "open")
        client.listen(events.append)
        other.close()
        end(agent)
        with impatient():
            self.assertEqual(wait_for("a change", lambda: events), [breakerd.StateChanged("pay", "open", "half_open")])
            with pay.acquire():
                self.assertRaises(breakerd.Rejected, contextvars.Context().run, pay.acquire)
            self.assertEqual(pay.state(), "closed")

    def test_a_local_rejection_is_no_failure_of_an_outer_service(self) -> None:
        client = breakerd.Client("/nonexistent", local_breaker=breakerd.LocalBreaker(1, 600))
        client.service("inner").acquire().timeout()
        with self.assertRaises(breakerd.Rejected) as caught:
            client.service("outer").call(client.service("inner").acquire)
        self.assertEqual(caught.exception.code, "local_breaker")
        self.assertEqual(client.service("outer").state(), "closed")
