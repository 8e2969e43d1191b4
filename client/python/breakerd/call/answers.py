"""Tracks calls that continue after their function has returned.

An answer that is awaited, entered or iterated can still fail, so the call ends only when the answer completes. Futures
and gRPC calls are returned unchanged, with a completion callback. Generators and coroutines are wrapped in another of
the same kind. Other awaitables, iterators and context managers get a proxy with their type and attributes.

A context manager is tracked only if it has no public attributes: a connection or a file is already a complete answer.
So is a connection or a model that an await has returned, even if it can be awaited again.

During recovery, an answer that is unused or stays open is reported after a second (see `Permit._watch`).
"""

import inspect
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import contextmanager
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

from ..base.proxy import Proxy, proxy_class
from ..outcome.causes import attribute, wrapped
from ..outcome.outcomes import GOOD, NOT_MADE, grpc_code, is_stream, of_answer, of_body_error, of_error, of_grpc_call, status_of
from ..outcome.results import ABANDONED, Outcome
from ..permit import Permit, microseconds_since
from .downloads import Progress, follow_download, is_download
from .reading import Reading
from .streams import GeneratorReading, follow_grpc_stream

Follow = Callable[[Any, Permit], Any]


def followed(answer: Any, permit: Permit) -> Any:
    """Returns the answer or a wrapper for it, and ends the call as soon as its outcome is known."""
    kind = type(answer)
    try:
        follow = _ways.get(kind)
        if follow is None:
            if len(_ways) >= WAYS_MAX:
                _ways.clear()
            follow = _ways[kind] = _way(kind)
        return follow(answer, permit)
    except BaseException:
        # The traceback would keep the permit and its worker.
        permit.cancel()
        raise


async def awaited(answer: Awaitable[Any], permit: Permit) -> Any:
    """Awaits the answer within the policy's time-out."""
    permit._unwatch()
    permit._enclose()
    try:
        limit = permit.call_timeout
        # If an asyncio loop runs, asyncio is already imported. Other event loops get no time-out.
        asyncio = limit is not None and sys.modules.get("asyncio")
        if limit is not None and asyncio and asyncio._get_running_loop() and asyncio.current_task():
            async with asyncio.timeout(limit):
                found = await answer
        else:
            found = await answer
    except BaseException as error:
        permit._fail(error)
        raise
    finally:
        permit._leave()
    return followed_result(found, answer, permit)


def followed_result(found: Any, answer: Awaitable[Any], permit: Permit) -> Any:
    """Like `followed`, for what awaiting an answer has returned."""
    if found is answer or (hasattr(type(found), "__await__") and not _is_pending(type(found))):
        return _complete(found, permit)
    return followed(found, permit)


def _is_pending(kind: type) -> bool:
    """Whether an awaitable type stands for unfinished work, rather than a connection or a model."""
    if hasattr(kind, "throw") or hasattr(kind, "add_done_callback"):
        return True
    is_resource = any(hasattr(kind, name) for name in ("close", "aclose", "commit"))
    return not is_resource and (hasattr(kind, "__aenter__") or _is_bare(kind))


def _is_bare(kind: type) -> bool:
    return all(name.startswith("_") for name in dir(kind))


def _way(kind: type) -> Follow:
    """Returns the function that tracks answers of this type."""
    if issubclass(kind, GeneratorType):
        return _generator
    if issubclass(kind, AsyncGeneratorType):
        return _async_generator
    if issubclass(kind, CoroutineType):
        return _coroutine
    if callable(getattr(kind, "add_done_callback", None)):
        is_grpc_stream = hasattr(kind, "initial_metadata") and (hasattr(kind, "__aiter__") or hasattr(kind, "__next__"))
        return follow_grpc_stream if is_grpc_stream else _future
    if is_download(kind):
        return follow_download
    if hasattr(kind, "__await__") or (_is_bare(kind) and (hasattr(kind, "__aenter__") or hasattr(kind, "__enter__"))):
        is_coroutine = hasattr(kind, "send") and hasattr(kind, "throw")
        return proxy_class(
            kind,
            _Coroutine if is_coroutine else _StandIn,
            __await__=_await,
            __enter__=_enter,
            __exit__=_exit,
            __aenter__=_enter_async,
            __aexit__=_exit_async,
        )
    if _is_bare(kind) and hasattr(kind, "__next__"):
        return proxy_class(kind, _Iterator, __next__=_Iterator.__next__)
    return _complete


def _complete(answer: Any, permit: Permit) -> Any:
    limit, began = permit.call_timeout, permit._began
    if limit is not None and began and microseconds_since(began) > limit * 1e6:
        # The call ran past its time-out but could not be interrupted.
        permit.timeout()
    permit._returned(answer)
    return answer


class Unstarted:
    """Closes a coroutine whose wrapper was closed or cancelled before it began. Python would warn that nobody awaited it."""

    def __init__(self, coroutine: Any) -> None:
        self.coroutine = coroutine

    def __del__(self) -> None:
        if self.coroutine is not None:
            self.coroutine.close()


def _coroutine(answer: Any, permit: Permit) -> Any:
    async def run(unstarted: Unstarted) -> Any:
        unstarted.coroutine = None
        permit._set_resting(False)
        return await awaited(answer, permit)

    permit._watch(NOT_MADE)
    coroutine: Any = run(Unstarted(answer))
    # Python's "never awaited" warning must name the application's coroutine.
    coroutine.__name__, coroutine.__qualname__ = answer.__name__, answer.__qualname__
    return coroutine


def _future(future: Any, permit: Permit) -> Any:
    def end(_: object) -> None:
        if grpc_code(future) is not None:
            permit._end(*of_grpc_call(future))
        elif future.cancelled():
            permit._end(ABANDONED)
        # Calling `exception()` on an asyncio future would suppress its "never retrieved" warning.
        elif error := future._exception if hasattr(future, "_exception") else future.exception():
            permit._fail(error)
        else:
            permit._returned(future.result())

    future.add_done_callback(end)
    return future


class _Iterator(Proxy):
    __slots__ = ("_permit", "_reading")

    def __init__(self, answer: Iterator[Any], permit: Permit) -> None:
        super().__init__(answer)
        self._permit, self._reading = permit, GeneratorReading(permit, type(answer))

    def __next__(self) -> Any:
        self._reading.ask()
        self._permit._enclose()
        try:
            item = next(self._wrapped)
        except BaseException as error:
            self._reading.end() if isinstance(error, StopIteration) else self._reading.fail(error)
            raise
        finally:
            self._permit._leave()
        self._reading.hear()
        return item


def _generator(answer: GeneratorType[Any, Any, Any], permit: Permit) -> Any:
    if inspect.isawaitable(answer):
        return _coroutine(answer, permit)
    is_started = inspect.getgeneratorstate(answer) == inspect.GEN_SUSPENDED
    generator: Any = _read(answer, permit, GeneratorReading(permit, answer.gi_code), is_started)
    generator.__name__, generator.__qualname__ = answer.__name__, answer.__qualname__
    if is_started:
        next(generator)
    return generator


def _async_generator(answer: AsyncGeneratorType[Any, Any], permit: Permit) -> AsyncGenerator[Any, Any]:
    return _read_async(answer, permit, GeneratorReading(permit, answer.ag_code))


def _read(answer: Generator[Any, Any, Any], permit: Permit, reading: Reading, is_started: bool) -> Generator[Any, Any, Any]:
    """Wraps a generator. Closing it early counts as a success. If it has started, a first `next` starts only the wrapper."""
    resume: Callable[[Any], Any] = (lambda _: None) if is_started else answer.send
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


class _StandIn(Proxy):
    """A proxy for an answer that is awaited or entered. The `with` body is the caller's time, so it adds no latency."""

    __slots__ = ("_entered", "_permit", "_progress", "_took_us")

    def __init__(self, answer: Any, permit: Permit) -> None:
        super().__init__(answer)
        self._permit = permit
        self._entered: Any = None
        self._progress: Progress | None = None
        self._took_us: int | None = None
        permit._watch(NOT_MADE)

    def _awaiting(self) -> Any:
        self._permit._wait()
        return awaited(self._wrapped, self._permit)

    @contextmanager
    def _entering(self) -> Iterator[None]:
        """Guards entering a context manager. The permit then encloses the `with` body."""
        permit = self._permit
        permit._unwatch()
        permit._wait()
        permit._enclose()
        try:
            yield
        except BaseException as error:
            permit._leave()
            permit._fail(error)
            raise
        entered, self._took_us = self._entered, permit._took_us()
        if permit._observer is not None:
            permit._observer.set_resting(True)
        status, outcome = status_of(entered), of_answer(entered)
        if status is None or not is_stream(status, attribute(entered, "headers")):
            permit._watch(outcome, self._took_us)
        elif outcome == GOOD:
            permit._established(self._took_us)
        else:
            permit._returned(entered)
        if is_download(type(entered)):
            permit._set_resting(True)
            self._progress = Progress(entered.content, permit)
            self._progress.poll()

    @contextmanager
    def _exiting(self, body_error: BaseException | None) -> Iterator[None]:
        """Guards leaving a context manager, and ends the call."""
        error, stalled_us = body_error, None if self._progress is None else self._progress.stop()
        try:
            yield
        except BaseException as other:
            error = other
            raise
        finally:
            self._permit._leave()
            outcome = GOOD if error is None else _of_exit(error, body_error, self._entered)
            if error is None or outcome == GOOD or (outcome[0] == ABANDONED and self._progress and stalled_us is None):
                self._permit._returned(self._entered, self._took_us)
            else:
                self._permit._fail(error, outcome, stalled_us)


class _Coroutine(_StandIn):
    """An awaitable that an event loop may also drive directly."""

    __slots__ = ("_running",)

    def __init__(self, answer: Any, permit: Permit) -> None:
        super().__init__(answer, permit)
        self._running: Any = None

    def _awaiting(self) -> Any:
        self._running = self._running or super()._awaiting()
        return self._running

    def send(self, value: Any) -> Any:
        return self._awaiting().send(value)

    def throw(self, *error: Any) -> Any:
        return (self._running or self._wrapped).throw(*error)

    def close(self) -> None:
        if self._running is not None:
            self._running.close()
        self._wrapped.close()


def _await(proxy: _StandIn) -> Any:
    return proxy._awaiting().__await__()


def _enter(proxy: _StandIn) -> Any:
    with proxy._entering():
        proxy._entered = proxy._wrapped.__enter__()
    return proxy._entered


def _exit(proxy: _StandIn, kind: Any, error: Any, trace: Any) -> Any:
    with proxy._exiting(error):
        return proxy._wrapped.__exit__(kind, error, trace)


async def _enter_async(proxy: _StandIn) -> Any:
    with proxy._entering():
        proxy._entered = await proxy._wrapped.__aenter__()
    return proxy._entered


async def _exit_async(proxy: _StandIn, kind: Any, error: Any, trace: Any) -> Any:
    with proxy._exiting(error):
        return await proxy._wrapped.__aexit__(kind, error, trace)


# Caches `_way`, which is slow. Most programs have only a few answer types.
_ways: dict[type, Follow] = {}
WAYS_MAX = 1_000
