"""Tracks calls that continue after their function has returned.

An answer that is awaited, entered or iterated can still fail, so the call ends only when the answer completes. Futures
and gRPC calls are returned unchanged, with a completion callback. Generators and coroutines are wrapped in another of
the same kind. Other awaitables and context managers get a proxy with their type and attributes.

A context manager is tracked only if it has no public attributes: a connection or a file is already a complete answer.
So is a connection that an await has returned, even if it can be awaited again.

During recovery, an answer that is unused or stays open is reported after a second (see `Permit._watch`).
"""

from __future__ import annotations

import functools
import sys
import weakref
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import contextmanager
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

from .causes import attribute, wrapped
from .outcomes import ABANDONED, GOOD, NOT_MADE, Outcome, grpc_code, is_stream, of_answer, of_body_error, of_error, of_grpc
from .permit import Permit, Reading, microseconds_since
from .streams import GeneratorReading, watch_grpc_stream
from .timer import timer

Follow = Callable[[Any, Permit], Any]


def followed(answer: Any, permit: Permit) -> Any:
    """Returns the answer or a wrapper for it, and ends the call as soon as its outcome is known."""
    kind = type(answer)
    follow = _ways.get(kind)
    if follow is None:
        if len(_ways) >= WAYS_MAX:
            _ways.clear()
        follow = _ways[kind] = _way(kind)
    return follow(answer, permit)


async def awaited(answer: Awaitable[Any], permit: Permit) -> Any:
    """Awaits the answer within the policy's time-out."""
    permit._unwatch()
    permit._enclose()
    try:
        limit = permit.call_timeout
        # If an asyncio loop runs, asyncio is already imported. Other event loops get no time-out.
        asyncio = limit is not None and sys.modules.get("asyncio")
        if asyncio and asyncio._get_running_loop():
            found = await asyncio.wait_for(answer, limit)
        else:
            found = await answer
    except BaseException as error:
        permit._fail(error)
        raise
    finally:
        permit._leave()
    if found is answer or (hasattr(type(found), "__await__") and _is_connection(type(found))):
        return _complete(found, permit)
    return followed(found, permit)


def _is_connection(kind: type) -> bool:
    """Whether an awaitable type is a resource, rather than a coroutine or a future."""
    is_pending = hasattr(kind, "throw") or hasattr(kind, "add_done_callback")
    return not is_pending and (hasattr(kind, "close") or hasattr(kind, "aclose"))


def _way(kind: type) -> Follow:
    """Returns the function that tracks answers of this type."""
    if issubclass(kind, GeneratorType):
        return _generator
    if issubclass(kind, AsyncGeneratorType):
        return _async_generator
    if issubclass(kind, CoroutineType):
        return _coroutine
    if callable(getattr(kind, "add_done_callback", None)):
        return _future
    if kind.__module__.startswith("aiohttp.") and hasattr(kind, "content"):
        return _aiohttp_response
    offers_nothing_else = all(name.startswith("_") for name in dir(kind))
    if hasattr(kind, "__await__") or (offers_nothing_else and (hasattr(kind, "__aenter__") or hasattr(kind, "__enter__"))):
        return _stand_in(kind)
    if offers_nothing_else and hasattr(kind, "__next__"):
        return _iterator
    return _complete


def _complete(answer: Any, permit: Permit) -> Any:
    limit, began = permit.call_timeout, permit._began
    if limit is not None and began and microseconds_since(began) > limit * 1e6:
        # The call ran past its time-out but could not be interrupted.
        permit.timeout()
    permit._returned(answer)
    return answer


def _aiohttp_response(answer: Any, permit: Permit) -> Any:
    """Tracks the body through its stream's end and exception, because the application reads it directly."""
    reading, content = Reading.of_status(permit, answer.status, answer.headers), answer.content

    def end() -> None:
        error = content.exception()
        reading.fail(error) if error else reading.end()

    weakref.finalize(answer, end)
    # A body that has broken off is no success, although the application may still hold the response.
    if permit._probe is not None:
        timer.schedule(lambda: end() if content.exception() else None)
        permit._watch(GOOD, permit._took_us())
    content.on_eof(reading.end)
    return answer


def _coroutine(answer: Any, permit: Permit) -> Any:
    async def run() -> Any:
        permit._set_resting(False)
        return await awaited(answer, permit)

    permit._watch(NOT_MADE)
    coroutine: Any = run()
    # Python's "never awaited" warning must name the application's coroutine.
    coroutine.__name__, coroutine.__qualname__ = answer.__name__, answer.__qualname__
    return coroutine


def _future(future: Any, permit: Permit) -> Any:
    def end(_: object) -> None:
        if future.cancelled():
            permit._end(ABANDONED)
        elif (code := grpc_code(future)) is not None:
            permit._end(*of_grpc(code, str(future)))
        # Calling `exception()` on an asyncio future would suppress its "never retrieved" warning.
        elif error := future._exception if hasattr(future, "_exception") else future.exception():
            permit._fail(error)
        else:
            permit._returned(future.result())

    future.add_done_callback(end)
    if hasattr(future, "initial_metadata"):
        watch_grpc_stream(future, permit)
    return future


def _iterator(answer: Iterator[Any], permit: Permit) -> Generator[Any, None, None]:
    return _read((item for item in answer), permit, GeneratorReading(permit, type(answer)))


def _generator(answer: GeneratorType[Any, Any, Any], permit: Permit) -> Generator[Any, Any, Any]:
    return _read(answer, permit, GeneratorReading(permit, answer.gi_code))


def _async_generator(answer: AsyncGeneratorType[Any, Any], permit: Permit) -> AsyncGenerator[Any, Any]:
    return _read_async(answer, permit, GeneratorReading(permit, answer.ag_code))


def _read(answer: Generator[Any, Any, Any], permit: Permit, reading: Reading) -> Generator[Any, Any, Any]:
    """Wraps a generator. Closing it early counts as a success."""
    resume: Callable[[Any], Any] = answer.send
    sent: Any = None
    item: Any = None
    thrown: BaseException | None = None
    try:
        while True:
            reading.ask()
            permit._enclose()
            try:
                item = resume(sent)
            finally:
                permit._leave()
            reading.hear()
            try:
                resume, sent, thrown = answer.send, (yield item), None
            except GeneratorExit:
                reading.end()
                answer.close()
                raise
            except BaseException as error:
                resume, sent, thrown = answer.throw, error, error
    except StopIteration as done:
        reading.end()
        return done.value
    except BaseException as error:
        reading.fail(error, None if thrown is None else _of_exit(error, thrown, item))
        raise


async def _read_async(answer: AsyncGenerator[Any, Any], permit: Permit, reading: Reading) -> AsyncGenerator[Any, Any]:
    resume: Callable[[Any], Awaitable[Any]] = answer.asend
    sent: Any = None
    item: Any = None
    thrown: BaseException | None = None
    try:
        while True:
            reading.ask()
            permit._enclose()
            try:
                item = await resume(sent)
            finally:
                permit._leave()
            reading.hear()
            try:
                resume, sent, thrown = answer.asend, (yield item), None
            except GeneratorExit:
                reading.end()
                await answer.aclose()
                raise
            except BaseException as error:
                resume, sent, thrown = answer.athrow, error, error
    except StopAsyncIteration:
        reading.end()
    except BaseException as error:
        reading.fail(error, None if thrown is None else _of_exit(error, thrown, item))
        raise


def _of_exit(error: BaseException, body_error: BaseException | None, resource: object) -> Outcome:
    """Classifies the exception with which a context manager ends. `body_error` is what its `with` body raised, if anything."""
    if not any(cause is body_error for cause in wrapped(error)):
        return of_error(error)
    return of_body_error(error, resource) or of_answer(resource)


class _StandIn:
    """A proxy for an answer that holds its permit. Subclasses add the special methods of the answer's type."""

    def __init__(self, answer: Any, permit: Permit) -> None:
        self._answer = answer
        self._permit = permit
        self._entered: object = None
        permit._watch(NOT_MADE)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._answer, name)

    def __repr__(self) -> str:
        return repr(self._answer)

    @contextmanager
    def _entering(self) -> Iterator[None]:
        """Guards entering a context manager. The permit then encloses the `with` body."""
        self._permit._unwatch()
        self._permit._wait()
        self._permit._enclose()
        try:
            yield
        except BaseException as error:
            self._permit._leave()
            self._permit._fail(error)
            raise
        status, outcome = attribute(self._entered, "status_code"), of_answer(self._entered)
        if not (isinstance(status, int) and is_stream(status, attribute(self._entered, "headers"))):
            self._permit._watch(outcome, self._permit._took_us())
        elif outcome == GOOD:
            self._permit._established(self._permit._took_us())
        else:
            self._permit._returned(self._entered)

    @contextmanager
    def _exiting(self, body_error: BaseException | None) -> Iterator[None]:
        """Guards leaving a context manager, and ends the call."""
        error = body_error
        try:
            yield
        except BaseException as other:
            error = other
            raise
        finally:
            self._permit._leave()
            if error is None:
                self._permit._returned(self._entered)
            else:
                self._permit._fail(error, _of_exit(error, body_error, self._entered))


class _Awaited(_StandIn):
    """An awaitable proxy. Event loops may also drive its coroutine directly, through `_Coroutine`."""

    @functools.cached_property
    def _coroutine(self) -> Any:
        self._permit._wait()
        return awaited(self._answer, self._permit)

    def __await__(self) -> Any:
        return self._coroutine.__await__()


class _Coroutine(_Awaited):
    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        if "_coroutine" in self.__dict__:
            self._coroutine.close()
        self._answer.close()


class _Entered(_StandIn):
    def __enter__(self) -> Any:
        with self._entering():
            self._entered = self._answer.__enter__()
        return self._entered

    def __exit__(self, kind: Any, error: Any, trace: Any) -> Any:
        with self._exiting(error):
            return self._answer.__exit__(kind, error, trace)


class _EnteredAsync(_StandIn):
    async def __aenter__(self) -> Any:
        with self._entering():
            self._entered = await self._answer.__aenter__()
        return self._entered

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> Any:
        with self._exiting(error):
            return await self._answer.__aexit__(kind, error, trace)


class _Called(_StandIn):
    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._answer(*args, **kwargs)


def _stand_in(kind: type) -> Follow:
    """Builds a proxy class that is used like `kind` and passes `isinstance` checks for it."""
    abilities: list[tuple[str, type]] = [
        ("send", _Coroutine),
        ("__await__", _Awaited),
        ("__enter__", _Entered),
        ("__aenter__", _EnteredAsync),
        ("__call__", _Called),
    ]
    bases = [ability for name, ability in abilities if any(name in vars(each) for each in kind.__mro__)]
    if _Coroutine in bases and _Awaited in bases:
        bases.remove(_Awaited)
    return type(kind.__name__, tuple(bases), {"__class__": property(lambda _: kind), "__doc__": kind.__doc__})


# Caches `_way`, which is slow. Most programs have only a few answer types.
_ways: dict[type, Follow] = {}
WAYS_MAX = 1_000
