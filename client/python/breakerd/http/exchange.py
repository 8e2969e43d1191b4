"""An adapter's HTTP request, from its permit to the response's headers."""

import functools
import math
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar, Token
from time import monotonic, monotonic_ns
from typing import Any

from ..base import mistakes
from ..base.names import is_well_formed
from ..base.proxy import Proxy, proxy_class
from ..call.backoff import backing_off
from ..call.own_queue import OwnQueue
from ..call.reading import Flow, Reading
from ..call.streams import KnownStream
from ..client import Client
from ..outcome.outcomes import NOT_MADE, POOL_TIMED_OUT, is_interruption, is_stream, is_stream_type, of_error
from ..outcome.results import ABANDONED, EXCUSED, SUCCESS, TIMEOUT
from ..permit import Permit
from ..rejected import Rejected
from ..service import Service
from .redirects import Redirect, is_redirect
from .stream_body import StreamBody

TIMEOUT_MIN = 0.001  # Seconds. Zero would make a socket non-blocking.


class Exchange:
    """An allowed request. The errors and the time of an upload's source are the caller's, and so is a wait for its pool."""

    deadline = math.inf  # That of a synchronous second attempt, by `monotonic`.
    judge_link: Callable[[int, str | None, int], None] | None = None  # Set if the connection is balanced.
    _queue = OwnQueue()  # That of the requests without a service.

    def __init__(self, permit: Permit, request: Any) -> None:
        self.begin(permit, request)

    def begin(self, permit: Permit, request: Any) -> None:
        """Starts an attempt to send the request."""
        self._queue.sent.discard(id(self))
        self.permit = permit
        if service := permit._service():
            self._queue = service.own_queue
        self.has_lost_idle_connection = False  # Whether it was reset or closed before any byte of the response.
        self._queued_since: int | None = None
        self._queued_ns = 0
        self._stream = KnownStream(permit) if is_stream_type(request.headers.get("accept")) else None
        self._upload: Flow | None = None  # From the first read of its source.
        self._is_uploading = False
        self._in_source_since: int | None = None

    def limit(self, seconds: Any) -> Any:
        """Returns the shorter of the caller's timeout and the policy's, within the deadline."""
        policy = self.permit.call_timeout
        if self.deadline != math.inf:
            policy = min(policy or math.inf, max(self.deadline - monotonic(), TIMEOUT_MIN))
        is_longer = policy is not None and (seconds is None or (isinstance(seconds, (int, float)) and seconds > policy))
        return policy if is_longer else seconds

    def enter_queue(self) -> None:
        """The request may have to wait for a connection of the client's pool."""
        if self._queued_since is None:
            self._queued_since = monotonic_ns()
            self._queue.sent.discard(id(self))
            self.permit._set_queued(True)

    def leave_queue(self) -> bool:
        """The request has got a connection, or may open one. Returns False if it had already left."""
        since, self._queued_since = self._queued_since, None
        if since is None:
            return False
        waited = monotonic_ns() - since
        self._queued_ns += waited
        if self.permit._began is not None:
            self.permit._began += waited
        self.permit._set_queued(False)
        if self._awaits_response():
            self._queue.sent.add(id(self))
        return True

    def watch(self, source: object) -> Any:
        """Returns a proxy for the file or iterable that is uploaded."""
        kind: type = type(source)
        return _source_class(kind)(source, self)

    def read(self, source: Any, *args: Any) -> Any:
        """Reads a piece of an upload from a file."""
        self._enter_source()
        piece = source.read(*args)
        self._leave_source(bool(piece))
        return piece

    def pieces[T](self, source: Iterable[T]) -> Iterator[T]:
        """Yields the pieces of an upload."""
        self._enter_source()
        for piece in source:
            self._leave_source(True)
            yield piece
            self._enter_source()
        self._leave_source(False)

    async def async_pieces[T](self, source: AsyncIterable[T]) -> AsyncIterator[T]:
        """Yields the pieces of an upload."""
        self._enter_source()
        async for piece in source:
            self._leave_source(True)
            yield piece
            self._enter_source()
        self._leave_source(False)

    def fail(self, error: BaseException) -> None:
        """Ends a call without a response."""
        self._queue.sent.discard(id(self))
        if self._queued_since is not None and (is_interruption(error) or of_error(error)[0] == TIMEOUT):
            self._fail_in_queue(error, (monotonic_ns() - self._queued_since) / 1e9)
        elif self.has_lost_idle_connection and self._in_source_since is None:
            self.permit._fail(error, (*of_error(error)[:2], EXCUSED))
        else:
            self._fail(error)

    def _fail_in_queue(self, error: BaseException, waited: float) -> None:
        """The wait counts only if it was for calls to which this service gives no answer."""
        is_timeout = of_error(error)[0] == TIMEOUT
        if self._queue.sent and self._queue.is_silent(waited):
            self.permit._fail(error, POOL_TIMED_OUT if is_timeout else NOT_MADE)
        else:
            self.permit._fail(error, (*POOL_TIMED_OUT[:2], EXCUSED) if is_timeout else (ABANDONED, None, EXCUSED))

    def _fail(self, error: BaseException) -> None:
        """Transports raise plain built-in errors only for invalid arguments."""
        left_upload = self._upload if self._is_uploading and is_interruption(error) else None
        is_invalid = type(error) in (TypeError, ValueError, UnicodeEncodeError)
        if self._in_source_since is not None or is_invalid or (left_upload and left_upload.is_flowing()):
            self.permit._fail(error, NOT_MADE, is_callers=True)
        else:
            self.permit._fail(error, None, left_upload.waited_us() if left_upload else None)

    def respond(self, status: int, headers: object) -> Reading:
        """Continues the call with its response."""
        self._note_response(status)
        if not is_stream(status, headers):
            return (Redirect if is_redirect(status, headers) else Reading).of_body(self.permit, status, headers)
        if 200 <= status < 300 and (service := self.permit._service()):
            return StreamBody(self.permit, service, self.judge_link)
        return (Redirect if is_redirect(status, headers) else Reading).of_status(self.permit, status, headers)

    def respond_in_full(self, status: int, headers: object) -> bool:
        """Ends the call with a response that has arrived completely, if that is a plain success. Returns whether it is."""
        if not 200 <= status < 300 or is_stream(status, headers):
            return False
        self._note_response(status)
        self.permit._end(SUCCESS)
        return True

    def _note_response(self, status: int) -> None:
        if self._queued_since is not None:
            self.leave_queue()
        self._queue.sent.discard(id(self))
        self._queue.hear()
        if self._stream is not None and status < 300:
            self._stream.respond()

    def _enter_source(self) -> None:
        if self._is_uploading:
            self._queue.hear()
        self._upload = self._upload or Flow()
        self._upload.hear()
        self._in_source_since = monotonic_ns()
        self.permit._set_resting(True)

    def _leave_source(self, has_more: bool) -> None:
        self._resume(self._in_source_since)
        self._in_source_since, self._is_uploading = None, has_more
        self._upload = self._upload or Flow()
        self._upload.ask()

    def _resume(self, since: int | None) -> None:
        """The call waits for the service again. The time since that `monotonic_ns` reading was the caller's."""
        if self.permit._began is not None and since is not None:
            self.permit._began += monotonic_ns() - since
        self.permit._set_resting(not self._awaits_response())

    def _awaits_response(self) -> bool:
        """A known stream may be a quiet subscription."""
        return self._stream is None or self._stream.is_prompt


class Source(Proxy):
    """The source of an upload."""

    __slots__ = ("_exchange",)

    def __init__(self, source: object, exchange: Exchange) -> None:
        super().__init__(source)
        self._exchange = exchange

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._wrapped, name)
        return functools.partial(self._exchange.read, self._wrapped) if name == "read" else found


@functools.lru_cache
def _source_class(kind: type) -> type:
    return proxy_class(
        kind,
        Source,
        __iter__=lambda source: source._exchange.pieces(source._wrapped),
        __aiter__=lambda source: source._exchange.async_pieces(source._wrapped),
    )


class Gate:
    """Gets the permits of an adapter. `rejected` is the subclass of `Rejected` that is also the HTTP client's error."""

    def __init__(self, host_of: Callable[[Any], str], rejected: type[Rejected]) -> None:
        self._host_of = host_of
        self._rejected = rejected

    def acquire(
        self, client: Client, key: Callable[[Any], str], request: Any, redirect: Redirect | None, wait: float | None
    ) -> Permit:
        """Returns the permit for a request, which may follow a redirect, or raises the adapter's `Rejected`."""
        service = _service(client, request, key, self._host_of, wait)
        try:
            return (redirect and _inherited(redirect, service)) or (service.acquire_for_guard() if service else Permit())
        except Rejected as rejected:
            args, fields = rejected.args, vars(rejected)
        # Outside the handler, so that the context is the caller's own.
        raise self._rejection(args, fields, request)

    async def acquire_async(
        self, client: Client, key: Callable[[Any], str], request: Any, redirect: Redirect | None, wait: float | None
    ) -> Permit:
        """Like `acquire`, for a task."""
        service = _service(client, request, key, self._host_of, wait)
        try:
            if redirect and (permit := _inherited(redirect, service)):
                return permit
            if service and (permit := service._acquire_fast()):
                permit._was_guard = True
                return permit
            return await service.acquire_for_async_guard() if service else Permit()
        except Rejected as rejected:
            args, fields = rejected.args, vars(rejected)
        raise self._rejection(args, fields, request)

    def backing_off(self, client: Client, key: Callable[[Any], str], request: Any) -> AbstractContextManager[bool]:
        """Provides whether a rejected request may hold its worker until its next attempt."""
        service = _service(client, request, key, self._host_of, None)
        return backing_off(service) if service else nullcontext(True)

    def _rejection(self, args: tuple[Any, ...], fields: dict[str, Any], request: object) -> Any:
        error: Any = self._rejected(*args)
        vars(error).update(fields)
        error.request = request
        return error


def stop_sending(token: Token[Exchange | None]) -> None:
    """Resets `sending`, unless the garbage collector closes a coroutine in another context."""
    try:
        sending.reset(token)
    except ValueError:
        return


def _inherited(redirect: Redirect, service: Service | None) -> Permit | None:
    return redirect.hand_over(None if service is None else service.path)


def _service(
    client: Client, request: Any, key: Callable[[Any], str], host_of: Callable[[Any], str], wait: float | None
) -> Service | None:
    # An application's subclass may override `service` without the option.
    named = client.service if wait is None else functools.partial(client.service, wait=wait)
    try:
        return named(key(request))
    except Exception as error:
        if client._raises_mistakes and (key is not host_of or host_of(request)):
            raise
        mistakes.warn("key of a request", error, "the service is named after the host, if that is a valid name")
        if not is_well_formed(host := host_of(request)):
            client._count(unguarded=1)
            return None
        return named(host)


# The request that the running code sends, for the hooks in its client's pool.
sending: ContextVar[Exchange | None] = ContextVar("breakerd_sending", default=None)
