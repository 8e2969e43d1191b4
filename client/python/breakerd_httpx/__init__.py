"""Guards calls made with `httpx`:

    http = guard(httpx.Client(http2=True), breakerd.Client())
    http = guard(httpx.AsyncClient(verify=context), breakerd.Client())

`guard` keeps the client's proxies, mounts, certificates and HTTP/2 setting. `BreakerTransport` and
`AsyncBreakerTransport` guard a single transport; a client created with `transport=` leaves proxies and `verify` to it.

Each request is a call to the service named by `key`, by default its host. Redirects are separate calls. Rejected
requests raise `breakerd.Rejected`.

A call ends when its response has been read or reading fails, even with `stream()`. 5xx is a failure, 429 is throttled,
and other 4xx are ignored.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar

import httpx

import breakerd
from breakerd.hosts import host_name
from breakerd.permit import Reading
from breakerd.streams import watch_request

__all__ = ["AsyncBreakerTransport", "BreakerTransport", "guard", "host_of"]

Http = TypeVar("Http", httpx.Client, httpx.AsyncClient)
Transport = TypeVar("Transport", httpx.BaseTransport, httpx.AsyncBaseTransport)


def host_of(request: httpx.Request) -> str:
    """Returns the host, with its port unless that is the default."""
    url = request.url
    return host_name(url.scheme, url.raw_host.decode("ascii"), url.port)


def guard(http: Http, client: breakerd.Client, key: Callable[[httpx.Request], str] = host_of) -> Http:
    """Guards all future requests of `http`, and returns it."""
    wrap: Callable[[Any], Any] = (
        (lambda transport: BreakerTransport(client, transport, key))
        if isinstance(http, httpx.Client)
        else (lambda transport: AsyncBreakerTransport(client, transport, key))
    )
    # httpx has no public access to the transports it builds from its arguments and the environment.
    http._transport = wrap(http._transport)
    http._mounts = {pattern: transport and wrap(transport) for pattern, transport in http._mounts.items()}
    return http


class BreakerTransport(httpx.BaseTransport):
    """Guards the requests of another transport: by default httpx's own, with the proxies from the environment."""

    def __init__(
        self,
        client: breakerd.Client,
        transport: httpx.BaseTransport | None = None,
        key: Callable[[httpx.Request], str] = host_of,
    ) -> None:
        self._client = client
        self._key = key
        self._mounts: dict[Any, httpx.BaseTransport | None] = {}
        if transport is None:
            usual = httpx.Client()
            transport, self._mounts = usual._transport, {**usual._mounts}
        self._transport = transport

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Sends the request, if it is allowed."""
        permit = self._client.service(self._key(request)).acquire_for_guard()
        watch_request(request.headers.get("accept"), permit)
        try:
            response = _chosen(self._transport, self._mounts, request).handle_request(request)
        except BaseException as error:
            permit.failure(error)
            raise
        response.stream = _Body(response.stream, Reading.of_status(permit, response.status_code, response.headers))
        return response

    def close(self) -> None:
        """Closes the wrapped transports."""
        for transport in (self._transport, *self._mounts.values()):
            if transport is not None:
                transport.close()


class AsyncBreakerTransport(httpx.AsyncBaseTransport):
    """Like `BreakerTransport`, for `httpx.AsyncClient`."""

    def __init__(
        self,
        client: breakerd.Client,
        transport: httpx.AsyncBaseTransport | None = None,
        key: Callable[[httpx.Request], str] = host_of,
    ) -> None:
        self._client = client
        self._key = key
        self._mounts: dict[Any, httpx.AsyncBaseTransport | None] = {}
        if transport is None:
            usual = httpx.AsyncClient()
            transport, self._mounts = usual._transport, {**usual._mounts}
        self._transport = transport

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Sends the request, if it is allowed."""
        permit = self._client.service(self._key(request)).acquire_for_guard()
        watch_request(request.headers.get("accept"), permit)
        try:
            response = await _chosen(self._transport, self._mounts, request).handle_async_request(request)
        except BaseException as error:
            permit.failure(error)
            raise
        response.stream = _AsyncBody(response.stream, Reading.of_status(permit, response.status_code, response.headers))
        return response

    async def aclose(self) -> None:
        """Closes the wrapped transports."""
        for transport in (self._transport, *self._mounts.values()):
            if transport is not None:
                await transport.aclose()


class _Body(httpx.SyncByteStream):
    def __init__(self, stream: Any, reading: Reading) -> None:
        self._stream = stream
        self._reading = reading

    def __iter__(self) -> Iterator[bytes]:
        return self._reading.all_of(self._stream)

    def close(self) -> None:
        """Ends the call. Closing early is not a failure."""
        self._reading.end()
        self._stream.close()


class _AsyncBody(httpx.AsyncByteStream):
    def __init__(self, stream: Any, reading: Reading) -> None:
        self._stream = stream
        self._reading = reading

    async def __aiter__(self) -> AsyncIterator[bytes]:
        with self._reading.piece():
            async for piece in self._stream:
                yield piece
                self._reading.ask()
        self._reading.end()

    async def aclose(self) -> None:
        """Ends the call. Closing early is not a failure."""
        self._reading.end()
        await self._stream.aclose()


def _chosen(transport: Transport, mounts: dict[Any, Transport | None], request: httpx.Request) -> Transport:
    for pattern, mounted in mounts.items():
        if pattern.matches(request.url):
            return mounted or transport
    return transport
