"""The guarded channel of gRPC's blocking API."""

import contextvars
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any, ClassVar

import grpc

from breakerd import Client, Permit
from breakerd.base import forks
from breakerd.base.deadlines import Deadline
from breakerd.wait.waiting import WaitingService

from .channels import GuardedChannel
from .invocations import Handle, Invocation, Method, snapshot
from .iterators import IteratedCall
from .reports import StreamReport
from .unsent import UnsentRpcError

THREADS_MAX = 1_000  # The calls of a channel that wait in the background.


class _Invocation(Invocation):
    _caller_may_go: threading.Event | None = None
    _error: Exception | None = None

    def run(self) -> Any:
        """Makes a unary call in this thread."""
        self._acquire()
        if self.is_unsent:
            raise self.call
        answer = self.send()
        self.report.permit.success()
        return answer

    def open(self) -> _Call:
        """Returns once the call has started, ended or joined its queue. That keeps the order of waiting calls."""
        call, may_go = _Call(self), threading.Event()
        self._caller_may_go = may_go
        context = contextvars.copy_context()
        needs_thread = isinstance(self.service, WaitingService) and len(self.method.waiting) <= THREADS_MAX
        if not (needs_thread and forks.start_thread(lambda: context.run(self._acquire_and_start, may_go), "breakerd-wait")):
            self._acquire_and_start(may_go)
        may_go.wait()
        if self._error:
            raise self._error
        return call

    def send(self) -> Any:
        answer = super().send()
        is_bare = self.method.kind.endswith("stream") and not hasattr(answer, "add_done_callback")
        return IteratedCall(answer) if is_bare else answer

    def _acquire(self) -> None:
        with self.acquiring():
            self.deadline.check()
            self.accept(self.service.acquire_for_guard() if self.service else Permit())
            return
        # The thread that has cancelled the call may still be setting its status.
        self.observer.result()

    def _acquire_and_start(self, may_go: threading.Event) -> None:
        try:
            self._acquire()
            if not self.is_unsent:
                self.start()
        except Exception as error:
            self._error = error
        finally:
            may_go.set()

    def _begin_wait(self) -> None:
        if self._caller_may_go:
            super()._begin_wait()
            self._caller_may_go.set()

    def _unsent(self, code: grpc.StatusCode, details: str, cause: BaseException | None) -> UnsentRpcError:
        return UnsentRpcError(code, details, cause)

    @staticmethod
    def _upload(source: Any, report: StreamReport) -> Iterator[Any]:
        # gRPC requires only `__next__`.
        end = object()
        while (message := next(source, end)) is not end:
            report.set_sending(True)
            yield message
            report.set_sending(False)
        report.is_uploading = False


class _Call(Handle, grpc.RpcError, grpc.Call, grpc.Future):  # type: ignore[type-arg]
    """A future or a stream."""

    def __del__(self) -> None:
        invocation = self._invocation
        if not invocation.end_wait() and invocation.observer.done():
            # An outer guard's observer shares the invocation, but must not keep gRPC's call alive.
            invocation.call = invocation.observer.result()
            if isinstance(invocation.call, IteratedCall):
                invocation.call.drop()

    def __getattr__(self, name: str) -> Any:
        """Returns what an interceptor's own result adds, such as a generator's `close`."""
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._invocation.call, name)

    def __iter__(self) -> _Call:
        return self

    def __next__(self) -> Any:
        invocation = self._invocation
        invocation.observer.result()
        try:
            with invocation.report.receiving():
                return next(invocation.call)
        finally:
            invocation.settle()

    next = __next__

    def is_active(self) -> bool:
        return not self.done()

    running = is_active

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        self._when_done(fn)

    def add_callback(self, callback: Callable[[], None]) -> bool:
        if self.done():
            return False
        self._invocation.observer.add_done_callback(lambda started: started.result().add_done_callback(lambda _: callback()))
        return True

    def initial_metadata(self) -> Any:
        return self._get("initial_metadata")

    def trailing_metadata(self) -> Any:
        return self._get("trailing_metadata")

    def code(self) -> Any:
        return self._get("code")

    def details(self) -> Any:
        return self._get("details")

    def debug_error_string(self) -> Any:
        return self._get("debug_error_string")

    def result(self, timeout: float | None = None) -> Any:
        return self._get_within("result", timeout)

    def exception(self, timeout: float | None = None) -> Any:
        return self._get_within("exception", timeout)

    def traceback(self, timeout: float | None = None) -> Any:
        return self._get_within("traceback", timeout)

    def _get(self, name: str) -> Any:
        call = self._invocation.observer.result()
        value = getattr(call.responses if isinstance(call, IteratedCall) and hasattr(call.responses, name) else call, name)()
        self._invocation.settle()
        return value

    def _get_within(self, name: str, timeout: float | None) -> Any:
        limit = Deadline(timeout)
        if not futures.wait([self._invocation.observer], timeout).done:
            raise grpc.FutureTimeoutError
        try:
            return getattr(self._invocation.call, name)(None if timeout is None else limit.left())
        finally:
            self._invocation.settle()


class _Method(Method):
    def _invoke(self, send: Any, request: Any, /, timeout: float | None = None, *args: Any, **options: Any) -> _Invocation:
        args, options = snapshot(args, options)
        return _Invocation(self, request, timeout, lambda sent, limit: send(sent, limit, *args, **options))


class _UnaryUnary(_Method, grpc.UnaryUnaryMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request: Any, *args: Any, **options: Any) -> Any:
        return self._invoke(self.plain, request, *args, **options).run()

    def with_call(self, request: Any, *args: Any, **options: Any) -> Any:
        return self._invoke(self.plain.with_call, request, *args, **options).run()

    def future(self, request: Any, *args: Any, **options: Any) -> Any:
        return self._invoke(self.plain.future, request, *args, **options).open()


class _UnaryStream(_Method, grpc.UnaryStreamMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request: Any, *args: Any, **options: Any) -> Any:
        return self._invoke(self.plain, request, *args, **options).open()


class _StreamUnary(_Method, grpc.StreamUnaryMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request_iterator: Any, *args: Any, **options: Any) -> Any:
        return self.with_call(request_iterator, *args, **options)[0]

    def with_call(self, request_iterator: Any, *args: Any, **options: Any) -> Any:
        # Only a future shows when the headers arrive.
        call = self.future(request_iterator, *args, **options)
        try:
            return call.result(), call
        finally:
            call.cancel()

    def future(self, request_iterator: Any, *args: Any, **options: Any) -> Any:
        return self._invoke(self.plain.future, request_iterator, *args, **options).open()


class _StreamStream(_Method, grpc.StreamStreamMultiCallable):  # type: ignore[type-arg]
    def __call__(self, request_iterator: Any, *args: Any, **options: Any) -> Any:
        return self._invoke(self.plain, request_iterator, *args, **options).open()


class BlockingChannel(GuardedChannel, grpc.Channel):
    """Guards the calls of a `grpc.Channel`."""

    _methods: ClassVar = {
        "unary_unary": _UnaryUnary,
        "unary_stream": _UnaryStream,
        "stream_unary": _StreamUnary,
        "stream_stream": _StreamStream,
    }

    def __init__(self, channel: Any, client: Client, key: Callable[[str], str], wait: float | None) -> None:
        super().__init__(channel, client, key, wait)
        # gRPC's thread refers only to this, so it ends if the channel is dropped.
        self._last_state: deque[grpc.ChannelConnectivity] = deque(maxlen=1)

    def subscribe(self, callback: Any, try_to_connect: bool = False) -> None:
        self._wrapped.subscribe(callback, try_to_connect)

    def unsubscribe(self, callback: Any) -> None:
        self._wrapped.unsubscribe(callback)

    def close(self) -> None:
        for invocation in self._waiting.copy():
            invocation.refuse(grpc.StatusCode.CANCELLED, "Channel closed!", futures.CancelledError())
        self._wrapped.close()
        self._last_state.append(grpc.ChannelConnectivity.SHUTDOWN)

    def __enter__(self) -> BlockingChannel:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _connectivity(self) -> grpc.ChannelConnectivity:
        # This API shows the state only to subscribers.
        if not self._last_state:
            self._last_state.append(grpc.ChannelConnectivity.IDLE)
            self.subscribe(self._last_state.append, try_to_connect=True)
        return self._last_state[0]
