"""An allowed request of aiohttp, from its wait for a connection to the end of its body."""

from __future__ import annotations

import asyncio
import functools
from contextlib import suppress
from contextvars import ContextVar
from time import monotonic_ns
from typing import Any, cast

from aiohttp import BytesPayload, ClientHandlerType, ClientRequest, ClientResponse, Payload
from yarl import URL

import breakerd
from breakerd.base.proxy import Proxy
from breakerd.call.answers import within
from breakerd.call.downloads import Progress
from breakerd.http.exchange import Exchange
from breakerd.http.redirects import Redirect, leading_to
from breakerd.http.stream_body import StreamBody
from breakerd.outcome.outcomes import NOT_MADE, POOL_TIMED_OUT
from breakerd.outcome.results import ABANDONED, SERVICE


class Sending(Exchange):
    """The connector and the upload find it in `sending`."""

    def __init__(self, client: breakerd.Client, permit: breakerd.Permit, request: ClientRequest) -> None:
        super().__init__(permit, request)
        self.client = client
        self.request: ClientRequest | None = request  # None once it is sent, because a connection keeps its first context.
        self._queued_since: int | None = None
        self._queued_ns = 0

    async def send(self, request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
        """Returns the response once its headers have arrived."""
        body, overrides = request.body, {}
        if isinstance(body, Payload) and not isinstance(body, BytesPayload):
            overrides = vars(body)
            overrides["write_with_length"] = functools.partial(_upload, body)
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
            overrides.pop("write_with_length", None)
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

    def fail(self, error: BaseException) -> None:
        """A timeout that was mostly spent in the queue is like a cancellation: the agent decides whether the call hung."""
        is_timeout = isinstance(error, asyncio.TimeoutError)
        if self._queued_since is not None:
            self.permit._fail(error, POOL_TIMED_OUT if is_timeout else NOT_MADE)
        elif is_timeout and self._in_source_since is None and self._queued_ns > (self.permit._took_us() or 0) * 1000:
            self.permit._fail(error, CUT_OFF)
        else:
            super().fail(error)

    def _follow(self, request: ClientRequest, response: ClientResponse) -> None:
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
            progress = Progress(response.content, self.permit, reading, lambda: session.closed)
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


async def _upload(body: Payload, writer: Any, content_length: int | None) -> None:
    """A payload is in its source whenever it does not write. `update_body` would close it, so it cannot be wrapped."""
    exchange, write = sending.get(), type(body).write_with_length
    if exchange is None or exchange.request is None:
        await write(body, writer, content_length)
        return
    exchange._enter_source()
    await write(body, cast("Any", _Writer(writer, exchange)), content_length)
    if exchange.request:
        exchange._leave_source(False)


class _Writer(Proxy):
    __slots__ = ("_exchange",)

    def __init__(self, writer: Any, exchange: Sending) -> None:
        super().__init__(writer)
        self._exchange = exchange

    async def write(self, *args: Any, **options: Any) -> None:
        # The response may begin before the upload ends.
        if self._exchange.request:
            self._exchange._leave_source(True)
        await self._wrapped.write(*args, **options)
        if self._exchange.request:
            self._exchange._enter_source()


sending: ContextVar[Sending | None] = ContextVar("breakerd_aiohttp", default=None)

CUT_OFF = (ABANDONED, None, SERVICE)
ENVIRONMENT_WAIT = 0.1  # Seconds, chosen by feel. A redirect that is not followed keeps its permit for that long.
