"""Guarded functions that return early: the call ends when the answer completes, and the answer is unchanged."""

import asyncio
import concurrent.futures
import gc
import inspect
import itertools
import unittest
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager, nullcontext
from typing import Any
from unittest import mock

import breakerd
from breakerd.outcome.outcomes import ABANDONED, CANCELLED, FAILURE, SUCCESS, THROTTLED, TIMEOUT
from breakerd.permit import Call


class BrokeOffError(Exception):
    """What a library raises in the middle of an answer."""


def pieces(breaks: bool) -> Iterator[int]:
    """An answer in two pieces."""
    yield 1
    if breaks:
        raise BrokeOffError
    yield 2


async def later(breaks: bool) -> int:
    """An answer that is waited for."""
    await asyncio.sleep(0)
    if breaks:
        raise BrokeOffError
    return 3


async def pieces_later(breaks: bool) -> AsyncIterator[int]:
    """An asynchronous answer in pieces."""
    yield 1
    yield await later(breaks)


@contextmanager
def session(breaks: bool) -> Iterator[int]:
    """An answer that is a context manager."""
    yield 1
    if breaks:
        raise BrokeOffError


class Request(Coroutine[Any, Any, int]):
    """What aiohttp returns: awaited or entered."""

    def __init__(self, breaks: bool) -> None:
        self.method = "GET"
        self._coroutine = later(breaks)

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, Any, int]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> int:
        return await self._coroutine

    async def __aexit__(self, *_: object) -> None:
        pass


class Answers(unittest.TestCase):
    """Calls whose permits tell this test how they went."""

    def setUp(self) -> None:
        self.told: list[Call] = []
        service = breakerd.Client("/nowhere").service("payments")
        self.service = service
        asked = mock.patch.object(service._client, "ask", lambda *_: breakerd.Permit(self.told.append, 1))
        asked.start()
        self.addCleanup(asked.stop)

    def outcomes(self) -> list[tuple[int, str | None]]:
        """Returns the outcomes reported since the last check."""
        gc.collect()
        told = [(outcome, kind) for outcome, _, kind, *_ in self.told]
        self.told.clear()
        return told

    def test_a_call_ends_when_its_answer_has_been_read_or_breaks_off(self) -> None:
        async def read_later(answer: AsyncIterator[int]) -> list[int]:
            return [piece async for piece in answer]

        async def enter_later(answer: Any) -> None:
            async with answer:
                pass

        async def wait(answer: Awaitable[int]) -> int:
            return await answer

        async def as_task(answer: Coroutine[Any, Any, int]) -> int:
            return await asyncio.create_task(answer)

        async def of_the_loop(breaks: bool) -> int:
            return await self.service.call(lambda: asyncio.ensure_future(later(breaks)))

        def enter(answer: AbstractContextManager[int]) -> None:
            with answer:
                pass

        ways: dict[str, tuple[Callable[[bool], Any], Callable[[Any], Any]]] = {
            "a generator": (pieces, list),
            "an iterator": (lambda breaks: map(str, pieces(breaks)), list),
            "an async generator": (pieces_later, lambda answer: asyncio.run(read_later(answer))),
            "a coroutine": (lambda breaks: later(breaks), lambda answer: asyncio.run(wait(answer))),
            "a context manager": (session, enter),
            "a request that is awaited": (Request, lambda answer: asyncio.run(wait(answer))),
            "a request as a task": (Request, lambda answer: asyncio.run(as_task(answer))),
            "a request that is entered": (Request, lambda answer: asyncio.run(enter_later(answer))),
        }
        for name, (function, read) in ways.items():
            for breaks, outcome in ((False, (SUCCESS, None)), (True, (FAILURE, "broke_off_error"))):
                with self.subTest(name, breaks=breaks):
                    answer = self.service.call(function, breaks)
                    self.assertEqual(self.outcomes(), [], "nothing is known yet")
                    with self.assertRaises(BrokeOffError) if breaks else nullcontext():
                        read(answer)
                    self.assertEqual(self.outcomes(), [outcome])
        self.assertEqual(asyncio.run(of_the_loop(False)), 3)
        self.assertRaises(BrokeOffError, asyncio.run, of_the_loop(True))
        self.assertEqual(self.outcomes(), [(SUCCESS, None), (FAILURE, "broke_off_error")])
        self.assertRaises(BrokeOffError, asyncio.run, enter_later(self.service.call(asynccontextmanager(pieces_later), True)))
        self.assertEqual(self.outcomes(), [(FAILURE, "broke_off_error")])

    def test_guard_preserves_the_type_of_the_result(self) -> None:
        generator = self.service.call(pieces, False)
        self.assertTrue(inspect.isgenerator(generator))
        request = self.service.call(Request, False)
        self.assertIsInstance(request, Request)
        self.assertTrue(asyncio.iscoroutine(request) and inspect.isawaitable(request))
        self.assertEqual(request.method, "GET")
        request.close()
        coroutine = self.service.call(lambda: later(False))
        self.assertEqual((inspect.iscoroutine(coroutine), coroutine.__name__), (True, "later"))
        asyncio.run(coroutine)
        self.assertFalse(hasattr(self.service.call(session, False), "__aenter__"))
        for answer in (open, [1], object()):
            self.assertIs(self.service.call(lambda answer=answer: answer), answer)

    def test_a_generator_hears_its_reader(self) -> None:
        heard: list[Any] = []

        def listening() -> Generator[int, Any, str]:
            try:
                heard.append((yield 1))
                yield 2
            except BrokeOffError as error:
                heard.append(error)
            return "over"

        generator = self.service.call(listening)
        self.assertEqual((next(generator), generator.send("more")), (1, 2))
        with self.assertRaises(StopIteration) as over:
            generator.throw(BrokeOffError())
        self.assertEqual((over.exception.value, heard[0], type(heard[1])), ("over", "more", BrokeOffError))
        self.assertEqual(self.outcomes(), [(SUCCESS, None)])

    def test_iteration_left_early_counts_as_success(self) -> None:
        async def first(answer: AsyncIterator[int]) -> int:
            async for piece in answer:
                await answer.aclose()  # type: ignore[attr-defined]
                return piece
            return 0

        self.assertEqual(next(self.service.call(pieces, True)), 1)
        self.assertEqual(asyncio.run(first(self.service.call(pieces_later, True))), 1)
        self.assertEqual(self.outcomes(), [(SUCCESS, None)] * 2)
        self.service.call(pieces, True)
        self.service.call(session, True)
        self.assertEqual(self.outcomes(), [(CANCELLED, None)] * 2, "they were never begun")

    def test_an_error_in_a_with_body_counts_only_if_it_is_the_services(self):
        class Connection:
            def query(self):
                raise BrokeOffError

        def lend():
            yield Connection()

        async def lend_later():
            yield Connection()

        def enter(manager, body):
            with manager() as connection:
                body(connection)

        def enter_later(manager, body):
            async def run():
                async with manager() as connection:
                    body(connection)

            asyncio.run(run())

        guard = self.service.guard
        ways = [
            (enter, contextmanager(guard(lend))),
            (enter, guard(contextmanager(lend))),
            (enter_later, asynccontextmanager(guard(lend_later))),
            (enter_later, guard(asynccontextmanager(lend_later))),
        ]
        bodies = [
            (lambda _: int("a bug"), SUCCESS),
            (lambda _: open("/nowhere"), SUCCESS),  # noqa: SIM115
            (mock.Mock(side_effect=breakerd.Rejected("other", "open", "", "own", None)), SUCCESS),
            (lambda connection: connection.query(), FAILURE),
            (mock.Mock(side_effect=ConnectionResetError), FAILURE),
            (mock.Mock(side_effect=TimeoutError), TIMEOUT),
        ]
        for (run, manager), (body, outcome) in itertools.product(ways, bodies):
            with self.subTest(run=run, body=body):
                self.assertRaises(Exception, run, manager, body)  # noqa: B017
                self.assertEqual([told for told, _ in self.outcomes()], [outcome])

    def test_readers_may_take_their_time(self) -> None:
        service, slow = self.service, mock.Mock(side_effect=range(0, 10**12, 10**9))
        with mock.patch("breakerd.permit.monotonic_ns", slow), mock.patch("breakerd.call.reading.monotonic_ns", slow):
            self.assertEqual(list(service.call(pieces, False)), [1, 2])
        self.assertEqual(self.told[0][1], 10**6, "only the first piece was waited for")

    def test_futures_tell_when_they_are_done(self) -> None:
        for end, outcome in (
            (lambda future: future.set_result(1), (SUCCESS, None)),
            (lambda future: future.set_result(mock.Mock(status_code=503)), (FAILURE, "http_503")),
            (lambda future: future.set_exception(BrokeOffError()), (FAILURE, "broke_off_error")),
            (lambda future: future.set_exception(TimeoutError()), (TIMEOUT, None)),
            (lambda future: future.cancel(), (ABANDONED, None)),
        ):
            future: concurrent.futures.Future[Any] = concurrent.futures.Future()
            self.assertIs(self.service.call(lambda future=future: future), future)
            self.assertEqual(self.outcomes(), [])
            end(future)
            self.assertEqual(self.outcomes(), [outcome])

    @mock.patch("breakerd.call.reading.STALL_MIN_US", 1)
    def test_a_caller_who_gives_up_is_told_with_the_time_he_waited(self) -> None:
        async def hang() -> None:
            clock.return_value += 20_000_000
            limits[-1].reschedule(0)
            await asyncio.Event().wait()

        async def pieces_that_hang() -> AsyncIterator[int]:
            yield 1
            await hang()

        async def read() -> None:
            async for _ in self.service.call(pieces_that_hang):
                pass

        async def in_context() -> None:
            with self.service.acquire():
                await hang()

        async def give_up() -> None:
            for call in (self.service.guard(hang), self.service.guard(lambda: hang()), in_context, read):
                clock.return_value = 1
                with self.assertRaises(TimeoutError):
                    async with asyncio.timeout(None) as limit:
                        limits.append(limit)
                        await call()

        clock, limits = mock.Mock(), []
        with mock.patch("breakerd.permit.monotonic_ns", clock), mock.patch("breakerd.call.reading.monotonic_ns", clock):
            asyncio.run(give_up())
        self.assertEqual([call[:2] for call in self.told], [(ABANDONED, 20_000)] * 4)

    def test_an_answer_with_a_status_counts_as_that_says(self) -> None:
        for field in ("status_code", "status"):
            for status, outcome in ((200, SUCCESS), (302, SUCCESS), (404, 4), (429, THROTTLED), (500, FAILURE)):
                answer = type("Response", (), {field: status, "headers": {}})()
                self.assertIs(self.service.call(lambda answer=answer: answer), answer)
                self.assertEqual(self.outcomes()[0][0], outcome, status)
        self.service.call(lambda: type("Order", (), {"status": "500"})())
        self.service.call(lambda: type("Order", (), {"status": 7})())
        self.assertEqual(self.outcomes(), [(SUCCESS, None)] * 2)
