"""Which calls count as in flight. The agent takes any that stay for a hang."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import Future
from unittest import mock

from breakerd.call import page, streams
from breakerd.call.reading import Reading

from ..stage import Stage, wait_for


class PayStage(Stage):
    def setUp(self) -> None:
        self.host = self.agent()
        self.caller = self.client(self.host)
        self.pay = self.caller.service("pay")
        self.by_page(self.pay)


class InFlight(PayStage):
    def in_flight(self) -> int:
        self.flush(self.caller)
        return int(self.host.service("pay")["in_flight"])

    def test_a_coroutine_counts_once_it_is_awaited(self) -> None:
        async def charge() -> int:
            return self.in_flight()

        coroutine = self.pay.call(lambda: charge())
        self.assertEqual([self.in_flight(), asyncio.run(coroutine), self.in_flight()], [0, 1, 0])

    def test_only_a_prompt_generator_counts_until_its_first_item(self) -> None:
        @self.pay.guard
        def counts() -> Iterator[int]:
            yield self.in_flight()
            yield self.in_flight()

        self.assertEqual([list(counts()), list(counts())], [[0, 0], [1, 0]])

    def test_a_known_stream_counts_after_ten_prompt_responses_of_its_method(self) -> None:
        def wait(method: str) -> int:
            stream = streams.KnownStream(self.pay.acquire_for_guard(), method)
            waiting = self.in_flight()
            stream.respond()
            return waiting

        self.assertEqual([wait("chat") for _ in range(11)] + [wait("watch")], [0] * 10 + [1, 0])
        with mock.patch.object(streams, "PROMPT_US", 0):
            self.assertEqual([wait("chat"), wait("chat")], [1, 0])

    def test_a_body_counts_only_while_its_reader_waits(self) -> None:
        body = Reading.of_status(self.pay.acquire_for_guard(), 200, {}).all_of(self.in_flight() for _ in range(2))
        self.assertEqual([(waiting, self.in_flight()) for waiting in body], [(1, 0)] * 2)

    def test_a_dropped_permit_is_released_after_its_service_has_become_idle(self) -> None:
        permit = self.pay.acquire()
        with mock.patch.object(page, "IDLE_MAX", 0):
            wait_for("the service to leave the page", lambda: self.pay.placed is None)
        self.assertEqual(self.in_flight(), 1)
        del permit
        wait_for("the release", lambda: self.host.service("pay")["in_flight"] == 0)


class Overdue(PayStage):
    is_adaptive = True

    def test_overdue_calls_lead_to_the_fallback(self) -> None:
        for _ in range(20):
            self.pay.call(int)
        hanging: Future[None] = Future()
        charge = self.pay.guard(lambda: hanging, fallback=lambda: None)
        wait_for("the fallback", lambda: charge() is None)
        self.assertEqual(self.host.service("pay")["state"], "closed")
