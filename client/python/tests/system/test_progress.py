"""A request that has begun may finish."""

import asyncio
import contextvars
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from unittest import mock

import httpx

import breakerd
from breakerd.base import wire
from breakerd_httpx import guard

from ..logic.test_progress import answer, levels
from ..stage import wait_for
from .test_rejections import attempt, begin_ramp
from .test_wait import WaitStage


def is_allowed(call: Callable[..., object], *args: object) -> bool:
    try:
        call(*args)
    except breakerd.Rejected:
        return False
    return True


class WithAgent(WaitStage):
    def trip(self, policy: str = "success_threshold: 5") -> None:
        self.start(f"failure_threshold: 1, recovery_timeout: 100ms, {policy}")
        self.by_page(self.plain)
        self.plain.acquire().failure("connect")
        wait_for("the trip", lambda: self.plain.state() != "closed")

    def begin(self) -> None:
        wait_for("a first call", lambda: is_allowed(self.plain.call, int))

    @contextmanager
    def begun(self) -> Iterator[None]:
        """Opens a request that has had an answer, while other requests hold all probes."""
        other = self.client(self.host).service("pay")
        with breakerd.request(), ExitStack() as probes:
            self.begin()
            with self.assertRaises(breakerd.Rejected):
                for _ in range(100):
                    probes.callback(contextvars.Context().run(other.acquire).cancel)
            yield

    def allowed(self, calls: int) -> int:
        return sum(attempt(self.plain) is None for _ in range(calls))

    def ways(self) -> dict[str, Callable[[], object]]:
        def block() -> None:
            with self.plain.acquire():
                pass

        http = guard(httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(404))), self.caller, wait=0)
        return {
            "guard": self.plain.guard(int),
            "block": block,
            "permit": lambda: self.plain.acquire().success(),
            "async": lambda: asyncio.run(self.plain.call(answer)),
            "endpoint": self.caller.service("pay/charge", wait=0).guard(int),
            "adapter": lambda: http.get("http://pay/"),
            "nested": lambda: self.plain.call(http.get, "http://pay/"),
            "choice": lambda: self.plain.choose(["a", "b"], str),
            "async choice": lambda: asyncio.run(self.plain.choose(["a", "b"], answer)),
            "fallback": self.plain.policy_fallback(key=str)(lambda: 1),
            "wait": self.brief.guard(int),
            "async wait": lambda: asyncio.run(self.brief.call(answer)),
        }

    def test_half_open_allows_fifty_calls_beside_its_probes(self) -> None:
        self.trip()
        with self.begun():
            # They stay in flight, because cancelled probes would make room for ordinary calls.
            permits = [self.plain.acquire() for _ in range(50)]
            self.assertTrue(all(permit.guarded for permit in permits))
            self.assertEqual(self.allowed(10), 0)

    def test_each_way_sends_its_progress_and_counts_once(self) -> None:
        self.trip("success_threshold: 1000")
        sent = self.spy("_send_frame")
        for name, call in self.ways().items():
            with self.subTest(name), breakerd.request():
                self.begin()
                sent.reset_mock()
                call()
                self.assertTrue(any(frame.args[1].startswith(wire.CONTINUED) for frame in sent.call_args_list))
                self.assertEqual(sum(levels(self.caller, "pay") for _ in range(60)), 49)

    def test_each_way_records_and_counts_while_the_page_decides(self) -> None:
        self.start("")
        for name, call in self.ways().items():
            self.by_page(self.plain)
            self.plain.call(int)
            with self.subTest(name), breakerd.request():
                for _ in range(50):
                    call()
                self.assertEqual([levels(self.caller, "pay") for _ in range(2)], [1, 0])

    def test_a_response_begins_a_request_before_its_body_ends(self) -> None:
        self.start("")
        transport = httpx.MockTransport(lambda _: httpx.Response(200, content=iter([b"row"])))
        http = guard(httpx.Client(transport=transport), self.caller, wait=0)
        with breakerd.request(), http.stream("GET", "http://pay/"):
            self.assertEqual(levels(self.caller, "pay"), 1)

    def test_a_ramp_allows_the_calls_beyond_its_share(self) -> None:
        self.trip("success_threshold: 1, ramp: {steps: [10%, 100%]}")
        with breakerd.request():
            begin_ramp(self.plain)
            # No ordinary call would be in the share.
            self.patch(mock.patch("breakerd.call.page.Tally.draws", return_value=False))
            self.assertEqual(self.allowed(50), 50)

    def test_work_that_outlives_its_request_is_ordinary(self) -> None:
        self.trip()
        with self.begun():
            context = contextvars.copy_context()
            self.assertEqual(self.threads.submit(context.run, self.allowed, 10).result(), 10)
        context.run(self.begin)
        with self.begun():
            self.assertEqual(context.run(self.allowed, 10), 0)

    def test_max_concurrent_and_an_override_still_reject(self) -> None:
        self.trip("success_threshold: 1000, max_concurrent: 1")
        with breakerd.request():
            self.begin()
            with self.plain.acquire():
                self.assertTrue(all(is_allowed(self.caller.service("pay/a", wait=0).call, int) for _ in range(3)))
            permit = self.plain.acquire()
            self.assertEqual(attempt(self.plain).code, "max_concurrent")
            permit.cancel()
            self.host.ask("force-open", "pay")
            self.assertEqual(attempt(self.plain).state, "forced_open")

    def test_a_call_does_not_queue_behind_new_requests(self) -> None:
        self.start("")
        with breakerd.request():
            self.begin()
            with mock.patch("breakerd.wait.queues.Lane.head", return_value=None):
                self.host.ask("force-open", "pay")
                wait_for("the override", lambda: self.plain.state() == "forced_open")
                self.enqueue(int)
                self.host.ask("reset", "pay")
                self.assertEqual((self.pay.call(int), self.waiting()), (0, 1))
                self.caller.close()
