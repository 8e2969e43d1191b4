"""Guards calls made with `httpx` or `httpx2`:

    http = guard(httpx.Client(http2=True), breakerd.Client())
    http = guard(httpx.AsyncClient(verify=context), breakerd.Client())

`guard` keeps the client's proxies, mounts, certificates and HTTP/2 setting. `BreakerTransport` and `AsyncBreakerTransport`
guard a single transport; a client that is created with `transport=` leaves its proxy and `verify` settings to that transport.

Each request is a call to the service named by `key`, by default its host. The call includes the redirects that are followed
within the service. A rejection is both a `breakerd.Rejected` and the client's `ConnectError`. The shorter of the request's
timeouts and the policy's applies until the response begins.

`wait` is how many seconds a request may wait for its permit, and overrides the `wait` of the `breakerd.Client`. The request's
timeouts start after the wait.

`balance` retires a connection, so that it is not reused, after a failure, a 429 or a timeout, when its address is an outlier,
and after about a minute. A cancelled call retires its connection if it has waited twice as long as the slowest recent
successes. If the host name has several addresses, a new connection chooses among them by weight, and tries another address if
one fails or does not respond. With HTTP/2, the concurrent calls of an async client use up to six connections. A busy
HTTP/2 connection keeps getting calls while `max_connections` leaves no room to replace it.

With your own pool class, network backend, `uds` or `create_connection`, `balance` retires connections but does not choose
their addresses. A request is guarded but not balanced if it goes through a proxy, a mock or a wrapper of the transport, or if
httpcore's private names differ from those of version 1.0.3. Each case is logged once.

`repeatable` implies `balance`, and gives a GET, HEAD or OPTIONS without a body one more attempt on another connection. Use
`breakerd.repeatable` to mark other requests as repeatable. A synchronous client repeats a request after a failure other than a
timeout. An async client also repeats it when it takes unusually long. The read timeout covers both attempts until the response
begins.

A request with `files` is not repeated. Each redirect can get its own second attempt. A second attempt needs a free connection,
because a failed response keeps its connection until the call ends. Through a proxy or a wrapper of the transport, it may use
the same connection as the first.

httpx sends one HTTP/2 request at a time to a server that states no limit on streams, as Node's does by default. The waiting
requests raise the time at which a call is late, so set the server's `maxConcurrentStreams`.

Host names are in lower case, without the scheme's default port. If `key` raises or returns an invalid name, the request
counts for its host, and that is logged once a minute. A redirect to another service, or one that is not followed, is a
success. Set `verify` and `http2` on the inner transport: `BreakerTransport(client, httpx.HTTPTransport(http2=True))`.

A call ends when its response has been read or reading fails, even with `stream()`. 5xx is a failure, 429 is throttled, and
other 4xx are ignored. A download that is closed, dropped or cancelled while data arrives is a success. An error in the
caller's own source of an upload is not counted. Nor is a reset or close before the response, on a connection that was idle for
a second. Time spent waiting for a free connection under `max_connections` does not count as the service's latency,
unless a wrapper of the transport hides that wait.

In an async client, a silent DNS server counts as a timeout of the service.
"""

import copy
import functools
import importlib
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from typing import Any, cast

import breakerd
from breakerd.balance.balancing import Detour, Route, Trail
from breakerd.balance.internals import first_difference
from breakerd.balance.repeatable_request import RepeatableRequest
from breakerd.base.hosts import host_name
from breakerd.call.reading import Reading
from breakerd.http.exchange import Exchange, Gate, Source, sending, stop_sending
from breakerd.http.redirects import Redirect, leading_to
from breakerd.permit import NO_PERMIT
from breakerd.repeat.contender import NoRoomError
from breakerd.request_marks import may_repeat
from breakerd.wait.waiting import checked_wait

from .pools import DETOUR, balance_transport, has_room
from .watching import watched

__all__ = ["AsyncBreakerTransport", "BreakerTransport", "RejectedConnectError", "guard", "host_of"]


_libraries: set[Any] = set()
for _name in ("httpx", "httpx2"):
    with suppress(ImportError):
        _libraries.add(importlib.import_module(_name))
if not _libraries:
    raise ImportError("breakerd_httpx needs httpx or httpx2")


def _classes(name: str) -> tuple[Any, ...]:
    """Returns this class of each installed library. The two have the same API, but each accepts only its own types."""
    return tuple(getattr(library, name) for library in sorted(_libraries, key=lambda library: library.__name__))


class RejectedConnectError(breakerd.Rejected, *_classes("ConnectError")):  # type: ignore[misc]
    """The request was rejected, and not sent."""


def host_of(request: Any) -> str:
    """Returns the host, with its port unless that is the default."""
    url = request.url
    return host_name(url.scheme, url.raw_host.decode("ascii"), url.port)


_gate = Gate(host_of, RejectedConnectError)
_BYTE_STREAMS = _classes("ByteStream")
# A response of httpx is in a reference cycle, which must not keep a client connected until the next full collection.
_CLOSED = Reading(NO_PERMIT)


def guard[Http](
    http: Http,
    client: breakerd.Client,
    key: Callable[[Any], str] = host_of,
    *,
    wait: float | None = None,
    balance: bool = False,
    repeatable: bool = False,
) -> Http:
    """Guards all future requests of `http`, and returns it."""
    is_sync, owner = isinstance(http, _classes("Client")), cast("Any", http)
    if not is_sync and not isinstance(http, _classes("AsyncClient")):
        raise TypeError(f"expected a Client or AsyncClient of httpx or httpx2, not {type(http)}")
    guarded = BreakerTransport if is_sync else AsyncBreakerTransport

    def wrap(transport: Any) -> Any:
        is_guarded = isinstance(transport, guarded) and (transport._client, transport._key) == (client, key)
        if is_guarded and (wait is not None or balance or repeatable):
            # Other clients may share it.
            transport = copy.copy(transport)
            transport._wait = transport._wait if wait is None else checked_wait(wait)
            transport._balance = transport._balance or balance or repeatable
            transport._repeatable = transport._repeatable or repeatable
        return transport if is_guarded else guarded(client, transport, key, wait=wait, balance=balance, repeatable=repeatable)

    _check_transports(owner)
    owner._transport = wrap(owner._transport)
    owner._mounts = {pattern: transport and wrap(transport) for pattern, transport in owner._mounts.items()}
    return http


def _check_transports(http: object, *needs: str) -> Any:
    """httpx has no public access to the transports that it builds from its arguments and the environment."""
    if missing := first_difference(http, "_transport", "_mounts", *needs):
        raise TypeError(f"this httpx has no {missing}; pass a transport to BreakerTransport or AsyncBreakerTransport instead")
    return http


class _Transport:
    """Wraps a transport, or else those of a default client of each library, with the proxies from the environment."""

    _default_client: str

    def __init__(
        self,
        client: breakerd.Client,
        transport: Any = None,
        key: Callable[[Any], str] = host_of,
        *,
        wait: float | None = None,
        balance: bool = False,
        repeatable: bool = False,
    ) -> None:
        self._client = client
        self._key = key
        self._wait = None if wait is None else checked_wait(wait)
        self._balance, self._repeatable = balance or repeatable, repeatable
        self._transport = transport
        libraries = _libraries if transport is None else ()
        self._defaults = {
            library.Request: _check_transports(getattr(library, self._default_client)(), "_transport_for_url(url)")
            for library in libraries
        }

    def _chosen(self, request: Any) -> Any:
        for kind, http in self._defaults.items():
            if isinstance(request, kind):
                return watched(http._transport_for_url(request.url))
        return watched(self._transport)

    def _as_repeatable(self, request: Any, permit: breakerd.Permit, send: Callable[..., Any]) -> RepeatableRequest | None:
        is_replayable = isinstance(request.stream, _BYTE_STREAMS)
        if not (is_replayable and permit._service() and may_repeat(request, has_body=any(request.stream))):
            return None
        timeout = request.extensions.get("timeout", {}).get("read")
        return RepeatableRequest(self._client, permit, functools.partial(send, request), has_room, timeout)

    def _all(self) -> list[Any]:
        defaults = (each for http in self._defaults.values() for each in (http._transport, *http._mounts.values()))
        return [each for each in (self._transport, *defaults) if each is not None]


class BreakerTransport(_Transport, *_classes("BaseTransport")):  # type: ignore[misc]
    """Guards the requests of another transport: by default httpx's own, with the proxies from the environment."""

    _default_client = "Client"

    def handle_request(self, request: Any) -> Any:
        """Sends the request, if it is allowed."""
        permit = _gate.acquire(self._client, self._key, request, leading_to(_chain(request)), self._wait)
        if self._repeatable and (repeatable := self._as_repeatable(request, permit, self._attempt)):
            return repeatable.send()
        with _Exchange(permit, request) as exchange:
            transport = self._chosen(request)
            if self._balance:
                with Route(self._client, exchange) as route:
                    balance_transport(transport, route)
                    response = transport.handle_request(request)
            else:
                response = transport.handle_request(request)
        return exchange.follow(response, _Body)

    def _attempt(self, request: Any, permit: breakerd.Permit, trail: Trail | None, detour: Detour | None) -> Any:
        exchange, transport = _Attempt(permit, request, detour), self._chosen(request)
        if detour:
            exchange.deadline = detour.deadline
        with exchange, Route(self._client, exchange, trail, detour) as route:
            balance_transport(transport, route)
            response = transport.handle_request(exchange.request)
        return exchange.follow(response, _Body)

    def __enter__(self) -> BreakerTransport:
        for transport in self._all():
            transport.__enter__()
        return self

    def __exit__(self, *error: Any, **named: Any) -> None:
        for transport in self._all():
            transport.__exit__(*error, **named)

    def close(self) -> None:
        """Closes the wrapped transports."""
        for transport in self._all():
            transport.close()


class AsyncBreakerTransport(_Transport, *_classes("AsyncBaseTransport")):  # type: ignore[misc]
    """Like `BreakerTransport`, for an `AsyncClient`."""

    _default_client = "AsyncClient"

    async def handle_async_request(self, request: Any) -> Any:
        """Sends the request, if it is allowed."""
        permit = await _gate.acquire_async(self._client, self._key, request, leading_to(_chain(request)), self._wait)
        if self._repeatable and (repeatable := self._as_repeatable(request, permit, self._attempt)):
            return await repeatable.send_async(request.headers)
        with _Exchange(permit, request) as exchange:
            transport = self._chosen(request)
            if self._balance:
                with Route(self._client, exchange) as route:
                    balance_transport(transport, route)
                    response = await transport.handle_async_request(request)
            else:
                response = await transport.handle_async_request(request)
        return exchange.follow(response, _AsyncBody)

    async def _attempt(self, request: Any, permit: breakerd.Permit, trail: Trail | None, detour: Detour | None) -> Any:
        exchange, transport = _Attempt(permit, request, detour), self._chosen(request)
        with exchange, Route(self._client, exchange, trail, detour) as route:
            balance_transport(transport, route)
            response = await transport.handle_async_request(exchange.request)
        return exchange.follow(response, _AsyncBody)

    async def __aenter__(self) -> AsyncBreakerTransport:
        for transport in self._all():
            await transport.__aenter__()
        return self

    async def __aexit__(self, *error: Any, **named: Any) -> None:
        for transport in self._all():
            await transport.__aexit__(*error, **named)

    async def aclose(self) -> None:
        """Closes the wrapped transports."""
        for transport in self._all():
            await transport.aclose()


class _Exchange(Exchange):
    """Watches a request's upload and limits its timeouts while it is sent, and then restores both."""

    def __init__(self, permit: breakerd.Permit, request: Any) -> None:
        super().__init__(permit, request)
        self.request, self._source, self._extensions = request, request.stream, request.extensions
        self._timeouts: dict[str, float | None] = {}

    def __enter__(self) -> _Exchange:
        self._prepare()
        self._token = sending.set(self)
        return self

    def _prepare(self) -> None:
        if not isinstance(self._source, _BYTE_STREAMS):
            self.request.stream = self.watch(self._source)
        if self.permit.call_timeout is not None:
            self._limit_timeouts()

    def _limit_timeouts(self) -> None:
        own = self._extensions.get("timeout", {})
        self._timeouts = {phase: self.limit(own.get(phase)) for phase in ("connect", "read", "write", "pool")}
        self.request.extensions = {**self._extensions, "timeout": self._timeouts}

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        stop_sending(self._token)
        del self._token
        # A transport that reads the whole request replaces its stream.
        if isinstance(self.request.stream, Source):
            self.request.stream = self._source
        if self._timeouts:
            # httpcore looks the timeout up again when it reads the body.
            self._timeouts["read"] = self._extensions.get("timeout", {}).get("read")
            self.request.extensions = self._extensions
        if error is not None:
            self.fail(error)

    def follow(self, response: Any, body: type[_Body | _AsyncBody]) -> Any:
        """Tracks the response's body, unless the transport has already read it."""
        reading = self.respond(response.status_code, response.headers)
        if isinstance(reading, Redirect):
            reading.wait(response, _chain(self.request), "next_request")
        if response.is_closed:
            reading.end()
        else:
            response.stream = body(response.stream, reading)
        return response


class _Attempt(_Exchange):
    """Sends a copy of a repeatable request, because attempts overlap. The second never waits for a connection."""

    def __init__(self, permit: breakerd.Permit, request: Any, detour: Detour | None) -> None:
        # `copy` would drop the stream and the extensions.
        twin = object.__new__(type(request))
        vars(twin).update(vars(request), headers=request.headers.copy() if detour else request.headers)
        super().__init__(permit, twin)
        self._detour = detour

    def _prepare(self) -> None:
        if self._detour is None:
            super()._prepare()
            return
        self._limit_timeouts()
        self._timeouts["pool"], self.request.extensions[DETOUR] = 0, self._detour

    def fail(self, error: BaseException) -> None:
        if self._detour and isinstance(error, _classes("PoolTimeout")):
            self.permit.cancel()
            raise NoRoomError
        super().fail(error)


class _Body(*_classes("SyncByteStream")):  # type: ignore[misc]
    def __init__(self, stream: Any, reading: Reading) -> None:
        self._stream = stream
        self._reading = reading

    def __iter__(self) -> Iterator[bytes]:
        return self._reading.all_of(self._stream)

    def close(self) -> None:
        """Ends the call. Closing early is not a failure."""
        self._reading.close()
        self._reading = _CLOSED
        self._stream.close()


class _AsyncBody(*_classes("AsyncByteStream")):  # type: ignore[misc]
    def __init__(self, stream: Any, reading: Reading) -> None:
        self._stream = stream
        self._reading = reading

    async def __aiter__(self) -> AsyncIterator[bytes]:
        reading = self._reading
        reading.resume()
        try:
            async for piece in self._stream:
                reading.pause()
                yield piece
                reading.resume()
        except BaseException as error:
            reading.fail(error)
            raise
        reading.finish()

    async def aclose(self) -> None:
        """Ends the call. Closing early is not a failure."""
        self._reading.close()
        self._reading = _CLOSED
        await self._stream.aclose()


def _chain(request: Any) -> object:
    """Returns an object that only the requests of one chain of redirects share."""
    return request.extensions.get("timeout", request)
