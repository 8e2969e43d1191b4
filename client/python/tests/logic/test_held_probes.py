"""No open stream and no returned object holds the permit of a recovering service."""

import asyncio
import unittest
from collections.abc import AsyncIterator, Generator, Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

import breakerd
from breakerd.base.timer import STREAM_WAIT
from breakerd.outcome.outcomes import CANCELLED, FAILURE, SUCCESS, TIMEOUT, of_error
from breakerd.permit import Call

from ..windows import HeldTimer


class Connection:
    """Awaiting it connects it, as with SQLAlchemy's `AsyncConnection`."""

    def __await__(self) -> Generator[Any, None, Connection]:
        return asyncio.sleep(0, self).__await__()

    def close(self) -> None:
        """Marks it as a resource."""


def events(error: type[Exception] = ConnectionResetError) -> Iterator[int]:
    yield 1
    raise error


class HeldProbes(unittest.TestCase):
    def setUp(self) -> None:
        self.now, self.timer = 10**9, self.enterContext(mock.patch("breakerd.permit.timer", HeldTimer()))
        for module in ("permit", "service", "call.reading"):
            self.enterContext(mock.patch(f"breakerd.{module}.monotonic_ns", self.read_clock))
        self.calls: list[Call] = []
        self.is_recovering = True
        self.service = breakerd.Client("/nowhere").service("payments")
        patch = mock.patch.object(self.service._client, "ask", self.grant)
        patch.start()
        self.addCleanup(patch.stop)

    def read_clock(self) -> int:
        """The library tells two events apart by their times."""
        self.now += 1
        return self.now

    def pass_the_wait(self) -> None:
        self.now += int(STREAM_WAIT * 1e9)
        self.timer.expire()

    def grant(self, service: breakerd.Service, _pick: int) -> breakerd.Permit:
        return breakerd.Permit(self.calls.append, 1, target=service, is_tracked=True, is_recovering=self.is_recovering)

    def outcomes(self) -> list[int]:
        return [call[0] for call in self.calls]

    def test_an_awaited_connection_is_a_complete_answer(self) -> None:
        async def connect() -> Connection:
            return await Connection()

        async def run() -> list[Connection]:
            return [await self.service.call(connect), await self.service.call(Connection)]

        self.assertEqual([type(connection) for connection in asyncio.run(run())], [Connection] * 2)
        self.assertEqual(self.outcomes(), [SUCCESS] * 2)

    def test_an_answer_without_a_response_returns_its_probe(self) -> None:
        async def quiet() -> AsyncIterator[bool]:
            yield await asyncio.Event().wait()

        async def run() -> None:
            unused = [self.service.call(make) for make in (events, contextmanager(events), Connection)]
            coroutine = self.service.call(lambda: asyncio.sleep(0))
            reader = asyncio.ensure_future(anext(self.service.call(quiet)))
            await asyncio.sleep(0)
            self.pass_the_wait()
            self.assertEqual(self.outcomes(), [CANCELLED] * (len(unused) + 2))
            reader.cancel()
            await coroutine

        asyncio.run(run())
        self.assertEqual(self.outcomes(), [CANCELLED] * 5)

    def test_an_open_answer_that_has_responded_is_a_success(self) -> None:
        stream = self.service.call(events)
        next(stream)
        nested = self.service.call(self.service.call, events)
        next(nested)
        with self.assertRaises(ConnectionResetError), self.service.call(contextmanager(events)):
            self.pass_the_wait()
        self.assertEqual(self.outcomes(), [SUCCESS] * 3)

    def test_an_awaited_call_keeps_its_probe(self) -> None:
        async def hang() -> None:
            await asyncio.sleep(0)
            self.pass_the_wait()
            raise TimeoutError

        self.assertRaises(TimeoutError, asyncio.run, self.service.call(lambda: hang()))
        self.assertEqual(self.outcomes(), [TIMEOUT])

    def test_after_a_stream_has_hung_the_next_one_keeps_its_probe(self) -> None:
        for is_recovering, error in ((False, TimeoutError), (True, ConnectionResetError), (True, TimeoutError)):
            self.is_recovering = is_recovering
            stream = self.service.call(events, error)
            next(stream)
            self.pass_the_wait()
            self.assertRaises(error, next, stream)
            # An adapter does not keep its services.
            self.service = breakerd.Service(self.service._client, "payments")
        self.assertEqual(self.outcomes(), [TIMEOUT, FAILURE, SUCCESS])

    def test_a_generator_that_used_to_be_prompt_keeps_its_probe(self) -> None:
        def pages(hangs: bool) -> Iterator[int]:
            if hangs:
                self.pass_the_wait()
                raise TimeoutError
            yield 1

        list(self.service.call(pages, False))
        self.assertRaises(TimeoutError, list, self.service.call(pages, True))
        self.assertEqual(self.outcomes(), [SUCCESS, TIMEOUT])

    def test_a_hang_is_forgotten_after_a_while(self) -> None:
        with mock.patch("breakerd.service.HANG_MEMORY_NS", 10**8):
            self.service.streams_hang = True
        stream = self.service.call(events)
        next(stream)
        self.pass_the_wait()
        self.assertEqual(self.outcomes(), [SUCCESS])

    def test_a_rejection_that_cancels_its_siblings_is_no_call(self) -> None:
        rejected = breakerd.Rejected("payments", "half_open", "", "own", None)
        with self.assertRaises(breakerd.Rejected), self.service.acquire():
            self.service.acquire().failure(asyncio.CancelledError())
            raise rejected
        self.assertEqual(self.outcomes(), [CANCELLED])
        group = type("Group", (Exception,), {"exceptions": (rejected, asyncio.CancelledError())})()
        self.assertEqual(of_error(group)[0], CANCELLED)
