"""The guarded channel of `grpc.aio`."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Generator, Iterable
from contextlib import suppress
from typing import Any, ClassVar

import grpc

import breakerd
from breakerd.base.deadlines import Deadline

from .channels import GuardedChannel
from .invocations import Handle, Invocation, Method, snapshot
from .reports import StreamReport
from .unsent import UnsentAsyncCall


class _Invocation(Invocation):
    async def open(self) -> None:
        with self.acquiring():
            self.deadline.check()
            self.accept(await self.service.acquire_for_async_guard() if self.service else breakerd.Permit())
        if not self.is_unsent:
            # The call raises the error when it is read.
            with suppress(Exception):
                self.start()

    def _unsent(self, code: grpc.StatusCode, details: str, cause: BaseException | None) -> UnsentAsyncCall:
        return UnsentAsyncCall(code, details, cause)

    @staticmethod
    def _upload(source: Any, report: StreamReport) -> AsyncIterator[Any] | None:
        return None if source is None else _messages(source, report)


async def _messages(source: Any, report: StreamReport) -> AsyncIterator[Any]:
    # gRPC's task has inherited the permit, but the source's own calls are not part of this one.
    report.permit._leave()
    try:
        async for message in source if isinstance(source, AsyncIterable) else _as_async(source):
            report.set_sending(True)
            yield message
            report.set_sending(False)
    except Exception:
        report.permit.cancel()
        raise
    report.is_uploading = False


async def _as_async(source: Iterable[Any]) -> AsyncIterator[Any]:
    for message in source:
        yield message


async def _started(invocation: Invocation) -> None:
    if not invocation.observer.done():
        event = asyncio.Event()
        invocation.observer.add_done_callback(lambda _: event.set())
        await event.wait()


class _Call(Handle):
    def __init__(self, method: Method, request: Any, /, timeout: float | None = None, *args: Any, **options: Any) -> None:
        args, options = snapshot(args, options)

        def send(sent: Any, limit: float | None) -> Any:
            return method.plain(sent, limit, *args, **options) if args else method.plain(sent, timeout=limit, **options)

        # A call may be created before the channel's loop runs.
        loop = getattr(method.plain, "_loop", None) or asyncio.get_running_loop()
        invocation = _Invocation(method, request, timeout, send)
        super().__init__(invocation)
        self._opening = loop.create_task(invocation.open())
        # A task that is cancelled before its first step runs no code.
        self._opening.add_done_callback(lambda _: invocation.end_wait())

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        self._when_done(callback)

    async def initial_metadata(self) -> Any:
        return await self._get("initial_metadata")

    async def trailing_metadata(self) -> Any:
        return await self._get("trailing_metadata")

    async def code(self) -> Any:
        return await self._get("code")

    async def details(self) -> Any:
        return await self._get("details")

    async def debug_error_string(self) -> Any:
        return await self._get("debug_error_string")

    async def wait_for_connection(self) -> None:
        await self._get("wait_for_connection")

    async def _get(self, name: str) -> Any:
        await _started(self._invocation)
        return await getattr(self._invocation.call, name)()

    async def _call(self) -> Any:
        """Returns gRPC's call to a reader or a writer, whose cancellation cancels it."""
        try:
            await _started(self._invocation)
        except asyncio.CancelledError:
            self.cancel()
            raise
        return self._invocation.call

    async def _receive(self, read: Callable[[Any], Awaitable[Any]]) -> Any:
        call, report = await self._call(), self._invocation.report
        try:
            with report.receiving():
                return await read(call)
        except grpc.RpcError, grpc.aio.UsageError, StopAsyncIteration:
            raise
        except Exception as error:
            # A call never gets a status if its metadata is invalid, or an interceptor fails.
            report.fail(error)
            raise
        finally:
            self._invocation.settle()


class _Awaitable(_Call):
    def __await__(self) -> Generator[Any, None, Any]:
        return self._receive(lambda call: call).__await__()


class _Readable(_Call):
    _responses: AsyncIterator[Any] | None = None

    def __aiter__(self) -> AsyncIterator[Any]:
        self._responses = self._responses or self._iterate()
        return self._responses

    async def read(self) -> Any:
        return await self._receive(lambda call: call.read())

    async def _iterate(self) -> AsyncIterator[Any]:
        responses = aiter(await self._call())
        with suppress(StopAsyncIteration):
            while True:
                yield await self._receive(lambda _: anext(responses))


class _Writable(_Call):
    async def write(self, request: Any) -> None:
        call, report = await self._call(), self._invocation.report
        report.set_sending(True)
        await call.write(request)
        report.set_sending(False)

    async def done_writing(self) -> None:
        call = await self._call()
        self._invocation.report.is_uploading = False
        await call.done_writing()


class _UnaryUnaryCall(_Awaitable, grpc.aio.UnaryUnaryCall):  # type: ignore[type-arg]
    pass


class _UnaryStreamCall(_Readable, grpc.aio.UnaryStreamCall):  # type: ignore[type-arg]
    pass


class _StreamUnaryCall(_Writable, _Awaitable, grpc.aio.StreamUnaryCall):  # type: ignore[type-arg]
    pass


class _StreamStreamCall(_Writable, _Readable, grpc.aio.StreamStreamCall):  # type: ignore[type-arg]
    pass


class _UnaryUnary(Method, grpc.aio.UnaryUnaryMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request: Any, **options: Any) -> Any:
        return _UnaryUnaryCall(self, request, **options)


class _UnaryStream(Method, grpc.aio.UnaryStreamMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request: Any, **options: Any) -> Any:
        return _UnaryStreamCall(self, request, **options)


class _StreamUnary(Method, grpc.aio.StreamUnaryMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request_iterator: Any = None, *args: Any, **options: Any) -> Any:
        return _StreamUnaryCall(self, request_iterator, *args, **options)


class _StreamStream(Method, grpc.aio.StreamStreamMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request_iterator: Any = None, *args: Any, **options: Any) -> Any:
        return _StreamStreamCall(self, request_iterator, *args, **options)


class AsyncChannel(GuardedChannel, grpc.aio.Channel):
    """Guards the calls of a `grpc.aio.Channel`."""

    _methods: ClassVar = {
        "unary_unary": _UnaryUnary,
        "unary_stream": _UnaryStream,
        "stream_unary": _StreamUnary,
        "stream_stream": _StreamStream,
    }

    def get_state(self, try_to_connect: bool = False) -> Any:
        return self._wrapped.get_state(try_to_connect)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        await self._wrapped.wait_for_state_change(last_observed_state)

    async def channel_ready(self) -> None:
        await self._wrapped.channel_ready()

    async def close(self, grace: float | None = None) -> None:
        if grace and self._waiting:
            limit = Deadline(grace)
            await asyncio.wait([asyncio.create_task(_started(each)) for each in self._waiting], timeout=grace)
            grace = limit.left()
        for invocation in self._waiting.copy():
            invocation.end_wait()
        await self._wrapped.close(grace)

    async def __aenter__(self) -> AsyncChannel:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _connectivity(self) -> grpc.ChannelConnectivity:
        state: grpc.ChannelConnectivity = self.get_state(try_to_connect=True)
        return state
