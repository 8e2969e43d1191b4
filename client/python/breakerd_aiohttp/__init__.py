"""Guards calls made with `aiohttp`:

    http = aiohttp.ClientSession(connector=BreakerConnector(), middlewares=[BreakerMiddleware(breakerd.Client())])

Each request is a call to the service named by `key`, by default its host. The call includes the redirects that are followed
within the service, and ends when its body has arrived, breaks off, or is released. A WebSocket counts once it is
established. Each attempt of a retry is a call, so put the middleware last. A rejection is both a `breakerd.Rejected` and a
`ClientConnectorError`. The policy's timeout applies until the response begins, and raises `TimeoutError`.

`wait` is how many seconds a request may wait for its permit, and overrides the `wait` of the `breakerd.Client`. The wait
counts towards the request's `total` timeout.

`BreakerConnector` takes the options of `TCPConnector`, and keeps the wait for a free connection out of the service's latency.
Its option `balance` retires a connection after a failure, a 429, a timeout or a hang, when its address is an outlier, and
after about a minute. If the host name has several addresses, the connector orders them by weight, and occasionally tests an
address that it avoids. A request through a proxy is guarded but not balanced.

`balance` has its own DNS cache with the same options, so traces see a lookup for each new connection, and no cache events. A
retired connection is closed when a request next takes it, so traces see a reuse before its replacement. The test of an avoided
address replaces a kept connection. If a server freezes in a TLS handshake, the call waits until `sock_connect` expires.

A large body that is neither read nor released keeps its permit. A body that stalls counts only once its reader gives up, and a
stream's cancelled read counts once the stream is closed. A `total` timeout while connecting, or while the program reads
`response.content`, counts as a cancellation. A redirect is a separate call if a trace or another middleware yields before
aiohttp follows it.

An upload of over 1 MiB reports no latency, and its cancellation does not count, so a hang shows only at its timeout. An upload
from an iterable or a pipe reports no latency either. Its source may fail or stall, so only a status, a failure to connect and a
lost connection count.
"""

from collections.abc import Callable

from aiohttp import ClientConnectorError, ClientHandlerType, ClientRequest, ClientResponse

import breakerd
from breakerd.base.hosts import host_name
from breakerd.http.exchange import Gate
from breakerd.wait.waiting import checked_wait

from .connector import BreakerConnector
from .sending import Sending, redirect_to

__all__ = ["BreakerConnector", "BreakerMiddleware", "RejectedConnectorError", "host_of"]


class _UnsentError(ClientConnectorError):
    """Takes one message, as `Rejected` expects of an HTTP client's error."""

    host, port, ssl = "", 0, True

    def __init__(self, reason: str) -> None:
        super().__init__(None, OSError(None, reason))  # type: ignore[arg-type]


class RejectedConnectorError(breakerd.Rejected, _UnsentError):
    """The request was rejected, and not sent."""


def host_of(request: ClientRequest) -> str:
    """Returns the host, with its port unless that is the default."""
    return host_name(request.url.scheme, request.url.raw_host or "", request.url.port)


_gate = Gate(host_of, RejectedConnectorError)


class BreakerMiddleware:
    """A client middleware that acquires a permit for each request."""

    def __init__(
        self, client: breakerd.Client, key: Callable[[ClientRequest], str] = host_of, *, wait: float | None = None
    ) -> None:
        self._client, self._key = client, key
        self._wait = None if wait is None else checked_wait(wait)

    async def __call__(self, request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
        """Sends the request, if it is allowed."""
        try:
            permit = await _gate.acquire_async(self._client, self._key, request, redirect_to(request), self._wait)
        except RejectedConnectorError as rejected:
            # aiohttp's errors can be pickled, but its requests cannot.
            del vars(rejected)["request"]
            vars(rejected).update(host=request.url.raw_host, port=request.url.port, ssl=request.ssl)
            raise
        return await Sending(self._client, permit, request).send(request, handler)
