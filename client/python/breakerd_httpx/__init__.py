"""Guards calls made with `httpx`:

    http = guard(httpx.Client(http2=True), breakerd.Client())
    http = guard(httpx.AsyncClient(verify=context), breakerd.Client())

`guard` keeps the client's proxies, mounts, certificates and HTTP/2 setting. `BreakerTransport` and
`AsyncBreakerTransport` guard a single transport; a client created with `transport=` leaves proxies and `verify` to it.

Each request is a call to the service named by `key`, by default its host. Redirects are separate calls. Rejected
requests raise `breakerd.Rejected`. The shorter of the request's timeouts and the policy's applies until the response begins.

A call ends when its response has been read or reading fails, even with `stream()`. 5xx is a failure, 429 is throttled,
and other 4xx are ignored.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar

import httpx

import breakerd
from breakerd.exchange import Exchange, Source, acquire, acquire_async
from breakerd.hosts import host_name
from breakerd.reading import Reading

__all__ = ["AsyncBreakerTransport", "BreakerTransport", "guard", "host_of"]

Http = TypeVar("Http", httpx.Client, httpx.AsyncClient)
Transport = TypeVar("Transport", httpx.BaseTransport, httpx.AsyncBaseTransport)


def host_of(request: httpx.Request) -> str:
    """Returns the host, with its port unless that is the default."""
    url = request.url
    return host_name(url.scheme, url.raw_host.decode("ascii"), url.port)


def guard(http: Http, client: breakerd.Client, key: Callable[[httpx.Request], str] = host_of) -> Http:
    """Guards all future requests of `http`, and returns it."""
    guarded: Any = BreakerTransport if isinstance(http, httpx.Client) else AsyncBreakerTransport

    def wrap(transport: Any) -> Any:
        is_guarded = isinstance(transport, guarded) and (transport._client, transport._key) == (client, key)
        return transport if is_guarded else guarded(client, transport, key)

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
        with _Exchange(acquire(self._client, request, self._key, host_of), request) as exchange:
            response = _chosen(self._transport, self._mounts, request).handle_request(request)
        return exchange.follow(response, _Body)

    def __enter__(self) -> BreakerTransport:
        for transport in _all(self._transport, self._mounts):
            transport.__enter__()
        return self

    def __exit__(self, *error: Any, **named: Any) -> None:
        for transport in _all(self._transport, self._mounts):
            transport.__exit__(*error, **named)

    def close(self) -> None:
        """Closes the wrapped transports."""
        for transport in _all(self._transport, self._mounts):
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
        with _Exchange(await acquire_async(self._client, request, self._key, host_of), request) as exchange:
            response = await _chosen(self._transport, self._mounts, request).handle_async_request(request)
        return exchange.follow(response, _AsyncBody)

    async def __aenter__(self) -> AsyncBreakerTransport:
        for transport in _all(self._transport, self._mounts):
            await transport.__aenter__()
        return self

    async def __aexit__(self, *error: Any, **named: Any) -> None:
        for transport in _all(self._transport, self._mounts):
            await transport.__aexit__(*error, **named)

    async def aclose(self) -> None:
        """Closes the wrapped transports."""
        for transport in _all(self._transport, self._mounts):
            await transport.aclose()


class _Exchange(Exchange):
    """Watches a request's upload and limits its timeouts while it is sent, and then restores both."""

    def __init__(self, permit: breakerd.Permit, request: httpx.Request) -> None:
        super().__init__(permit, request)
        self._request, self._source, self._extensions = request, request.stream, request.extensions
        self._timeouts: dict[str, float | None] = {}

    def __enter__(self) -> _Exchange:
        if not isinstance(self._source, httpx.ByteStream):
            self._request.stream = self.watch(self._source)
        if self.permit.call_timeout is not None:
            own = self._extensions.get("timeout", {})
            self._timeouts = {phase: self.limit(own.get(phase)) for phase in ("connect", "read", "write", "pool")}
            self._request.extensions = {**self._extensions, "timeout": self._timeouts}
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        # A transport that reads the whole request replaces its stream.
        if isinstance(self._request.stream, Source):
            self._request.stream = self._source
        if self._timeouts:
            # httpcore looks the timeout up again when it reads the body.
            self._timeouts["read"] = self._extensions.get("timeout", {}).get("read")
            self._request.extensions = self._extensions
        if error is not None:
            self.fail(error)

    def follow(self, response: httpx.Response, body: type[_Body | _AsyncBody]) -> httpx.Response:
        """Tracks the response's body, unless the transport has already read it."""
        reading = self.respond(response.status_code, response.headers)
        if response.is_closed:
            reading.end()
        else:
            response.stream = body(response.stream, reading)
        return response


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
        with self._reading:
            async for piece in self._stream:
                self._reading.pause()
                yield piece
                self._reading.resume()
        self._reading.end()

    async def aclose(self) -> None:
        """Ends the call. Closing early is not a failure."""
        self._reading.end()
        await self._stream.aclose()


def _all(transport: Transport, mounts: dict[Any, Any]) -> list[Transport]:
    return [transport, *filter(None, mounts.values())]


def _chosen(transport: Transport, mounts: dict[Any, Transport | None], request: httpx.Request) -> Transport:
    for pattern, mounted in mounts.items():
        if pattern.matches(request.url):
            return mounted or transport
    return transport
