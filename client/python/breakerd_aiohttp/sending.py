"""An allowed request of aiohttp, from its wait for a connection to the end of its body."""

import asyncio
import functools
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

import aiohttp
from aiohttp import ClientHandlerType, ClientRequest, ClientResponse
from aiohttp.connector import Connection
from yarl import URL

import breakerd
from breakerd.balance.balancing import Route
from breakerd.call.downloads import Progress
from breakerd.http.exchange import Exchange, sending, stop_sending
from breakerd.http.idleness import Idleness
from breakerd.http.redirects import Redirect, latest_redirect, leading_to
from breakerd.http.stream_body import StreamBody
from breakerd.outcome.outcomes import NOT_MADE, is_interruption
from breakerd.outcome.results import ABANDONED, SERVICE

from .streams import StreamWatch


class Sending(Exchange):
    """The connector finds it in `sending`. aiohttp shows a middleware no progress of an upload, so a long one is not timed."""

    def __init__(self, client: breakerd.Client, permit: breakerd.Permit, request: ClientRequest) -> None:
        super().__init__(permit, request)
        self.client = client
        self.request: ClientRequest | None = request  # None once it is sent, because a connection keeps its first context.
        self.route: Route | None = None  # With `balance`, until the request has its connection.
        self.skips_kept_connections = False
        self.has_lost_connection = self._is_cut_off = False
        self._has_source, length = _has_source(request), request.headers.get("Content-Length", "")
        self._is_timed = not (self._has_source or (length.isdecimal() and int(length) > TIMED_UPLOAD_MAX))

    async def send(self, request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
        """Returns the response once its headers have arrived."""
        self.begin_upload()
        request.response_class = _response_class(request.response_class)  # type: ignore[arg-type]
        token = sending.set(self)
        try:
            async with asyncio.timeout(self.permit.call_timeout):
                response = await handler(request)
        except BaseException as error:
            # A session that closes cuts off its own requests.
            self._is_cut_off = request.session.closed
            self.fail(error)
            raise
        finally:
            self.request = None
            stop_sending(token)
        self._follow(request, response)
        return response

    def begin_upload(self) -> None:
        """Keeps a long upload from looking like a hang, to its service and to its address."""
        if not self._is_timed:
            self.permit._set_resting(True)

    def _awaits_response(self) -> bool:
        return self._is_timed and super()._awaits_response()

    def _fail(self, error: BaseException) -> None:
        """A timeout that was mostly spent in the queue is like a cancellation: the agent decides whether the call hung."""
        if self._is_cut_off:
            self.permit._fail(error, CUT_OFF)
        elif self._queued_since is not None:
            self.permit._fail(error, NOT_MADE)
        elif self._may_be_callers(error):
            self.permit._fail(error, NOT_MADE, is_callers=True)
        elif isinstance(error, TimeoutError) and self._queued_ns > (self.permit._took_us() or 0) * 1000:
            self.permit._fail(error, CUT_OFF)
        else:
            super()._fail(error)

    def _may_be_callers(self, error: BaseException) -> bool:
        """Whether the source may have caused the error, or the caller may have cancelled an upload that still flowed."""
        if self._has_source:
            return not (self.has_lost_connection or isinstance(error, NOT_OF_SOURCE))
        return not self._is_timed and is_interruption(error)

    def _follow(self, request: ClientRequest, response: ClientResponse) -> None:
        if not self._is_timed:
            self.permit._began = None
        if response.content.is_eof() and self.respond_in_full(response.status, response.headers):
            return
        reading, session = self.respond(response.status, response.headers), request.session
        if isinstance(reading, Redirect):
            with suppress(ValueError):
                reading.wait_for(
                    response.url.join(URL(response.headers["location"])).with_fragment(None), asyncio.current_task()
                )
                # aiohttp follows without yielding to the event loop, unless it reads the environment in a thread.
                loop = asyncio.get_running_loop()
                loop.call_later(ENVIRONMENT_WAIT, reading.stop) if session.trust_env else loop.call_soon(reading.stop)
            reading.end()
        elif isinstance(reading, StreamBody):
            cast("_Response", response)._breakerd_end = StreamWatch(response.content, reading, lambda: session.closed).end
        elif response.content.is_eof():
            reading.end()
        else:
            progress = _Progress(response, self.permit, reading, lambda: session.closed)
            progress.follow(response)
            cast("_Response", response)._breakerd_end = progress.end


def redirect_to(request: ClientRequest) -> Redirect | None:
    """Returns the redirect that the request follows, and ends one that it does not."""
    redirect = leading_to(asyncio.current_task()) if latest_redirect() else None
    if redirect is None or redirect.location == request.url:
        return redirect
    redirect.stop()
    return None


def _has_source(request: ClientRequest) -> bool:
    """Whether the upload may wait for the program, as for an iterable or a pipe."""
    body = request.body
    if isinstance(body, (bytes, aiohttp.BytesPayload)):
        return False
    return bool(request.chunked) or isinstance(body, aiohttp.AsyncIterablePayload)


class _Progress(Progress):
    """Looks only at what aiohttp documents."""

    def __init__(self, response: ClientResponse, *args: Any) -> None:
        super().__init__(response.content, *args)
        self._transport = response.connection and response.connection.transport

    def _watch_end(self) -> None:
        """The response or the next poll ends the call."""

    def _received_bytes(self) -> int:
        """aiohttp 3.12 counts only the bytes after decompression."""
        return int(getattr(self._content, "total_raw_bytes", self._content.total_bytes))

    def _is_awaited(self) -> bool:
        """aiohttp stops reading while its buffer is full."""
        return bool(self._transport and not self._transport.is_closing() and self._transport.is_reading())


class _Response(ClientResponse):
    """Sees the request's connection, and ends the call as soon as the caller is done with the body."""

    _breakerd_end: Callable[..., None] | None = None  # Set while the call outlasts the headers.

    async def start(self, connection: Connection) -> ClientResponse:
        protocol, transport = connection.protocol, connection.transport
        if (idleness := _idleness.get(protocol)) is None:
            idleness = _idleness[protocol] = Idleness()
        idleness.begin_request()
        connection.add_callback(idleness.end_request)
        try:
            response = await super().start(connection)
        except aiohttp.ClientConnectionError as error:
            # After an error of the upload's source, aiohttp has not closed the connection yet.
            if (transport is None or transport.is_closing()) and isinstance(exchange := sending.get(), Sending):
                has_begun = isinstance(error, aiohttp.ServerDisconnectedError) and not isinstance(error.message, str)
                exchange.has_lost_connection, exchange.has_lost_idle_connection = True, idleness.is_unproven and not has_begun
            raise
        idleness.begin_response()
        return response

    def close(self) -> None:
        super().close()
        if end := self._breakerd_end:
            self._breakerd_end = None
            end()

    def release(self) -> Any:
        released = super().release()
        if end := self._breakerd_end:
            self._breakerd_end = None
            end()
        return released

    async def read(self) -> bytes:
        if not (end := self._breakerd_end):
            return await super().read()
        # Only the reader learns of a `total` timeout, after aiohttp has closed the response.
        self._breakerd_end = None
        try:
            return await super().read()
        except TimeoutError as timeout:
            end(timeout)
            raise
        finally:
            end()


@functools.lru_cache
def _response_class(kind: type) -> type[ClientResponse]:
    return kind if issubclass(kind, _Response) else type(kind.__name__, (_Response, kind), {"__module__": kind.__module__})


_idleness: weakref.WeakKeyDictionary[object, Idleness] = weakref.WeakKeyDictionary()  # By the connection's protocol.

TIMED_UPLOAD_MAX = 1 << 20  # Bytes. A larger body may take seconds to send.
# aiohttp passes on the timeouts of an upload's source, and wraps its other errors like those of the connection.
NOT_OF_SOURCE = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError, aiohttp.ServerDisconnectedError)
CUT_OFF = (ABANDONED, None, SERVICE)
ENVIRONMENT_WAIT = 0.1  # Seconds, chosen by feel. A redirect that is not followed keeps its permit for that long.
