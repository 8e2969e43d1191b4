"""States, listeners and the local breaker, where they are specific to Python."""

from __future__ import annotations

import contextvars
import multiprocessing
import pickle
import threading
from contextlib import suppress
from unittest import mock

from opentelemetry.sdk.trace import TracerProvider

import breakerd
from breakerd import local
from breakerd.testing import FakeClient

from .stage import PATIENCE, ROOT, Stage, wait_for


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
        call = client.service("pay").policy_fallback(key=lambda _: "key")(int)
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

    def test_a_local_rejection_is_no_failure_of_an_outer_service(self) -> None:
        client = breakerd.Client("/nonexistent", local_breaker=breakerd.LocalBreaker(1, 600))
        client.service("inner").acquire().timeout()
        with self.assertRaises(breakerd.Rejected) as caught:
            client.service("outer").call(client.service("inner").acquire)
        self.assertEqual(caught.exception.code, "local_breaker")
        self.assertEqual(client.service("outer").state(), "closed")
