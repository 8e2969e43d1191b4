"""An allowed request of aiohttp, from its wait for a connection to the end of its body."""

from __future__ import annotations

import asyncio
import functools
from contextlib import suppress
from contextvars import ContextVar
from time import monotonic_ns
from typing import Any, cast

import aiohttp
from aiohttp import ClientHandlerType, ClientRequest, ClientResponse
from yarl import URL

import breakerd
from breakerd.call.answers import within
from breakerd.call.downloads import Progress
from breakerd.http.exchange import Exchange
from breakerd.http.redirects import Redirect, leading_to
from breakerd.http.stream_body import StreamBody
from breakerd.outcome.outcomes import NOT_MADE, POOL_TIMED_OUT, is_interruption
from breakerd.outcome.results import ABANDONED, SERVICE


class Sending(Exchange):
    """The connector finds it in `sending`. aiohttp shows a middleware no progress of an upload, so a long one is not timed."""

    def __init__(self, client: breakerd.Client, permit: breakerd.Permit, request: ClientRequest) -> None:
        super().__init__(permit, request)
        self.client = client
        self.request: ClientRequest | None = request  # None once it is sent, because a connection keeps its first context.
        self._queued_since: int | None = None
        self._queued_ns = 0
        self._has_source, length = _has_source(request), request.headers.get("Content-Length", "")
        self._is_timed = not (self._has_source or (length.isdecimal() and int(length) > TIMED_UPLOAD_MAX))

    async def send(self, request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
        """Returns the response once its headers have arrived."""
        self.begin_upload()
        request.response_class = _response_class(cast("type", request.response_class))
        token, limit = sending.set(self), self.permit.call_timeout
        try:
            response = await (handler(request) if limit is None else within(limit, handler(request), asyncio))
        except BaseException as error:
            # A session that closes cuts off its own requests.
            self.permit._fail(error, CUT_OFF) if request.session.closed else self.fail(error)
            raise
        finally:
            self.request = None
            # The garbage collector may close the coroutine in another context.
            with suppress(ValueError):
                sending.reset(token)
        self._follow(request, response)
        return response

    def enter_queue(self) -> None:
        """The request may have to wait for the connector's limit, which is not the service's time."""
        self._queued_since = monotonic_ns()
        self.permit._set_resting(True)

    def leave_queue(self) -> bool:
        """The request has got a connection, or may open one. Returns False if it had already left."""
        since, self._queued_since = self._queued_since, None
        if since is not None:
            self._queued_ns += monotonic_ns() - since
            self._resume(since)
        return since is not None

    def begin_upload(self) -> None:
        """Keeps a long upload from looking like a hang, to its service and to its address."""
        if not self._is_timed:
            self.permit._set_resting(True)

    def fail(self, error: BaseException) -> None:
        """A timeout that was mostly spent in the queue is like a cancellation: the agent decides whether the call hung."""
        is_timeout = isinstance(error, asyncio.TimeoutError)
        if self._queued_since is not None:
            self.permit._fail(error, POOL_TIMED_OUT if is_timeout else NOT_MADE)
        elif self._may_be_callers(error):
            self.permit._fail(error, NOT_MADE, is_callers=True)
        elif is_timeout and self._queued_ns > (self.permit._took_us() or 0) * 1000:
            self.permit._fail(error, CUT_OFF)
        else:
            super().fail(error)

    def _may_be_callers(self, error: BaseException) -> bool:
        """Whether the source may have caused the error, or the caller may have cancelled an upload that still flowed."""
        if self._has_source:
            return not isinstance(error, NOT_OF_SOURCE)
        return not self._is_timed and is_interruption(error)

    def _follow(self, request: ClientRequest, response: ClientResponse) -> None:
        if not self._is_timed:
            self.permit._began = None
        reading = self.respond(response.status, response.headers)
        if isinstance(reading, Redirect):
            with suppress(ValueError):
                reading.wait_for(
                    response.url.join(URL(response.headers["location"])).with_fragment(None), asyncio.current_task()
                )
                # aiohttp follows without yielding to the event loop, unless it reads the environment in a thread.
                loop = asyncio.get_running_loop()
                loop.call_later(ENVIRONMENT_WAIT, reading.stop) if request.session.trust_env else loop.call_soon(reading.stop)
            reading.end()
        elif response.content.is_eof():
            reading.end()
        else:
            session = request.session
            progress = _Progress(response, self.permit, reading, lambda: session.closed)
            # An event stream is reported at once, and may stay open for hours.
            if not isinstance(reading, StreamBody):
                progress.follow(response)
            vars(response)["_breakerd_end"] = progress.end


def redirect_to(request: ClientRequest) -> Redirect | None:
    """Returns the redirect that the request follows, and ends one that it does not."""
    redirect = leading_to(asyncio.current_task())
    if redirect is None or redirect.location == request.url:
        return redirect
    redirect.stop()
    return None


def _has_source(request: ClientRequest) -> bool:
    """Whether the upload may wait for the program, as for an iterable or a pipe."""
    if isinstance(request.body, (bytes, aiohttp.BytesPayload)):
        return False
    return bool(request.chunked) or isinstance(request.body, aiohttp.AsyncIterablePayload)


class _Progress(Progress):
    """Looks only at what aiohttp documents."""

    def __init__(self, response: ClientResponse, *args: Any) -> None:
        super().__init__(response.content, *args)
        self._transport = response.connection and response.connection.transport

    def _watch_end(self) -> None:
        """The response or the next poll ends the call."""

    def _received_bytes(self) -> int:
        return int(self._content.total_raw_bytes)

    def _is_awaited(self) -> bool:
        """aiohttp stops reading while its buffer is full."""
        # In Python 3.10, a TLS transport raises this once its connection is lost.
        with suppress(RuntimeError):
            return bool(self._transport and not self._transport.is_closing() and self._transport.is_reading())
        return False


class _Response(ClientResponse):
    """Ends the call as soon as the caller is done with the body."""

    def close(self) -> None:
        super().close()
        vars(self).pop("_breakerd_end", _nothing)()

    def release(self) -> Any:
        released = super().release()
        vars(self).pop("_breakerd_end", _nothing)()
        return released

    async def read(self) -> bytes:
        # Only the reader learns of a `total` timeout, after aiohttp has closed the response.
        end = vars(self).pop("_breakerd_end", _nothing)
        try:
            return await super().read()
        except asyncio.TimeoutError as timeout:
            end(timeout)
            raise
        finally:
            end()


def _nothing(_timeout: BaseException | None = None) -> None:
    """Stands for the end of a call that has already ended."""


@functools.lru_cache
def _response_class(kind: type) -> type[ClientResponse]:
    return kind if issubclass(kind, _Response) else type(kind.__name__, (_Response, kind), {"__module__": kind.__module__})


sending: ContextVar[Sending | None] = ContextVar("breakerd_aiohttp", default=None)

TIMED_UPLOAD_MAX = 1 << 20  # Bytes. A larger body may take seconds to send.
# aiohttp passes on the timeouts of an upload's source, and wraps its other errors like those of the connection.
NOT_OF_SOURCE = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError, aiohttp.ServerDisconnectedError)
CUT_OFF = (ABANDONED, None, SERVICE)
ENVIRONMENT_WAIT = 0.1  # Seconds, chosen by feel. A redirect that is not followed keeps its permit for that long.
