"""Guards calls made with `requests`:

    session = requests.Session()
    for scheme in ("http://", "https://"):
        session.mount(scheme, BreakerAdapter(breakerd.Client()))

Each request is a call to the service named by `key`, by default its host. The call includes the redirects that are followed
within the service. A rejection is both a `breakerd.Rejected` and a `requests.ConnectionError`. Proxies, `verify` and
certificates come from the session. The shorter of the request's timeout and the policy's applies until the call returns.

With `max_retries`, each attempt is a separate call with its own `wait`, and the backoff does not count as latency. urllib3's
`Retry` sees a rejected attempt as a failure to connect. The caller gets the rejection if that was the last attempt, or if
backing off would make the service exceed its share of the workers. A rejection by an operator, or with the code `pool_full` or
`calls_overdue`, is never retried.

`wait` is how many seconds a request may wait for its permit, and overrides the `wait` of the `breakerd.Client`. The request's
timeouts start after the wait.

`balance` retires a connection, so that it is not reused, after a failure, a 429 or a timeout, when its address is an outlier,
and after about a minute. If the host name has several addresses, a new connection chooses among them by weight, and tries
another address if one fails or does not respond.

With your own pool class, connection class or `create_connection`, `balance` retires connections but does not choose their
addresses. A request is guarded but not balanced if it goes through a proxy, or if urllib3's private names differ from those of
version 2. Each case is logged once.

`repeatable` implies `balance`, and gives a GET, HEAD or OPTIONS without a body one more attempt on another connection. Use
`breakerd.repeatable` to mark other requests as repeatable. The extra attempt follows a failure other than a timeout, once any
`max_retries` are used up, and gets the rest of the read timeout.

urllib3 does not retry the extra attempt, and each redirect can get one. It needs a free connection, because a failed response
keeps its connection until the call ends. Through a proxy, it may use the same connection as the first. With both a proxy and
`pool_block`, there is no extra attempt.

Host names are in lower case, without the scheme's default port. If `key` raises or returns an invalid name, the request
counts for its host, and that is logged once a minute. A redirect to another service, or one that is not followed, is a
success. To tell a rejection from a connection error, catch `Rejected` first.

A call ends when its response has been read or reading fails, even with `stream=True`. 5xx is a failure, 429 is throttled, and
other 4xx are ignored. A download that is closed, dropped or cancelled while data arrives is a success. An error in the
caller's own source of an upload is not counted. Nor is a reset or close before the response, on a connection that was idle for
a second. With `pool_block`, time spent waiting for a free connection does not count as the service's latency.
"""

import copy
import functools
import math
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast
from urllib.parse import SplitResult, urlsplit

import requests
from requests import PreparedRequest, Response
from requests.adapters import HTTPAdapter
from urllib3 import HTTPResponse, Retry, Timeout
from urllib3.exceptions import EmptyPoolError

import breakerd
from breakerd.balance.balancing import Detour, Route, Trail, routing
from breakerd.balance.repeatable_request import RepeatableRequest
from breakerd.base.hosts import host_name
from breakerd.call.reading import Reading
from breakerd.http.exchange import Exchange, Gate, sending
from breakerd.http.redirects import Redirect, leading_to
from breakerd.http.stream_body import StreamBody
from breakerd.repeat.contender import NoRoomError
from breakerd.request_marks import may_repeat
from breakerd.wait.waiting import checked_wait

from .attempts import Attempts, MaxRetries, own_retries, send_once
from .pools import balance_pool, has_room
from .watching import watch_pool

__all__ = ["BreakerAdapter", "RejectedConnectionError", "host_of"]


class RejectedConnectionError(breakerd.Rejected, requests.ConnectionError):
    """The request was rejected, and not sent."""


def host_of(request: PreparedRequest) -> str:
    """Returns the host, with its port unless that is the default."""
    return _host_in(*urlsplit(request.url or "")[:2])


@functools.lru_cache(maxsize=256)
def _host_in(scheme: str, authority: str) -> str:
    address = SplitResult(scheme, authority, "", "", "")
    return host_name(address.scheme, address.hostname or "localhost", address.port)


_gate = Gate(host_of, RejectedConnectionError)


class BreakerAdapter(HTTPAdapter):
    """An adapter that acquires a permit for each request. Other options are passed to `HTTPAdapter`."""

    __attrs__ = [*HTTPAdapter.__attrs__, "_client", "_key", "_wait", "_balance", "_repeatable"]  # noqa: RUF012 - the attributes that are pickled
    max_retries: Any = MaxRetries()

    def __init__(
        self,
        client: breakerd.Client,
        key: Callable[[PreparedRequest], str] = host_of,
        *,
        wait: float | None = None,
        balance: bool = False,
        repeatable: bool = False,
        **options: Any,
    ) -> None:
        super().__init__(**options)
        self._client = client
        self._key = key
        self._wait = None if wait is None else checked_wait(wait)
        self._balance, self._repeatable = balance or repeatable, repeatable

    def send(self, request: PreparedRequest, stream: bool = False, timeout: Any = None, *rest: Any, **options: Any) -> Response:
        """Sends the request, if it is allowed."""
        # The requests of a chain of redirects share their hooks.
        redirect = leading_to(request.hooks)
        acquire = functools.partial(_gate.acquire, self._client, self._key, request, redirect, self._wait)
        retry, body = Retry.from_int(own_retries(self), redirect=False), request.body
        backing_off = functools.partial(_gate.backing_off, self._client, self._key, request)
        attempts = None if retry.total == 0 else Attempts(retry, request, acquire, backing_off)
        first = attempts.exchange if attempts else Exchange(acquire(), request)
        plain_send = super().send

        def attempt(permit: breakerd.Permit, trail: Trail | None, detour: Detour | None) -> Response:
            exchange = Exchange(permit, request) if detour else first
            if detour:
                exchange.deadline = detour.deadline
            token = sending.set(exchange)
            try:
                request.body = _watched(body, exchange)
                send = functools.partial(plain_send, request, stream, _limited(timeout, exchange), *rest, **options)
                if self._balance:
                    send = functools.partial(_balanced, Route(self._client, exchange, trail, detour), send)
                response = send_once(self, send) if detour else attempts.run(self, send) if attempts else send()
            except BaseException as error:
                if detour and isinstance(error, EmptyPoolError):
                    permit.cancel()
                    raise NoRoomError from None
                exchange.fail(error)
                raise
            finally:
                request.body = body
                sending.reset(token)
            if stream and (detour or exchange.permit.call_timeout is not None):
                _restore_timeout(response.raw, timeout)
            elif detour:
                exchange.deadline = math.inf
                _restore_timeout(response.raw, _limited(timeout, exchange))
            reading = exchange.respond(response.status_code, response.headers)
            if isinstance(reading, Redirect):
                # Within a chain that it follows, a session sets `_next` on each redirect.
                reading.wait(response, request.hooks, "_next" if redirect is None else None)
            _follow(response.raw, reading)
            return response

        is_replayable = self._repeatable and isinstance(body, str | bytes | None)
        if is_replayable and first.permit._service() and may_repeat(request, has_body=bool(body)):
            return cast(
                Response, RepeatableRequest(self._client, first.permit, attempt, has_room, _for_reading(timeout)).send()
            )
        return attempt(first.permit, None, None)

    def cert_verify(self, conn: Any, url: Any, verify: Any, cert: Any) -> None:
        """Configures certificate verification, and prepares the connection pool for the guard and for `balance`.

        requests passes every pool to this method, even if a subclass overrides how pools are obtained.
        """
        super().cert_verify(conn, url, verify, cert)  # type: ignore[no-untyped-call]
        watch_pool(conn)
        if self._balance and (route := routing.get()):
            balance_pool(conn, route)


def _balanced(route: Route, send: Callable[[], Response]) -> Response:
    with route:
        response = send()
    if not route.has_pool:
        route.warn_only_guarded("the program has replaced the adapter's send or cert_verify")
    return response


def _limited(timeout: Any, exchange: Exchange) -> Any:
    if isinstance(timeout, Timeout):
        timeout = copy.copy(timeout)
        timeout.total = exchange.limit(timeout.total)
        return timeout
    return tuple(map(exchange.limit, timeout)) if isinstance(timeout, tuple) else exchange.limit(timeout)


def _restore_timeout(raw: Any, timeout: Any) -> None:
    """Leaves a streamed body to the caller's timeout. Only the response has the socket of a connection that will close."""
    with suppress(AttributeError, OSError, TypeError):
        raw._fp.fp.raw._sock.settimeout(_for_reading(timeout))


def _for_reading(timeout: Any) -> Any:
    if isinstance(timeout, Timeout):
        timeout = timeout.clone()
        timeout.start_connect()
        return timeout.read_timeout
    return timeout[1] if isinstance(timeout, tuple) and len(timeout) == 2 else timeout


def _watched(body: Any, exchange: Exchange) -> Any:
    """Returns a proxy for a file or an iterable, and any other body as it is."""
    if body is None or isinstance(body, (str, bytes, list, tuple)):
        return body
    with suppress(TypeError), memoryview(body):
        return body
    return exchange.watch(body)


def _follow(raw: Any, reading: Reading) -> None:
    """Moves the `urllib3` response to a subclass that reports how reading ends. It remains the same file object."""
    kind: type = type(raw)
    if issubclass(kind, HTTPResponse) and raw.length_remaining != 0:
        raw._breakerd_reading, raw.__class__ = reading, _body_class(kind)
    else:
        reading.end()


@functools.lru_cache
def _body_class(kind: type) -> type:
    wrappers = {"read": _read, "read1": _read, "read_chunked": _iterate, "stream": _iterate}
    wrappers |= dict.fromkeys(("close", "drain_conn", "shutdown"), _close)
    methods = {name: _wrapped(getattr(kind, name), run) for name, run in wrappers.items() if hasattr(kind, name)}
    return type(kind.__name__, (kind,), {"__module__": kind.__module__, **methods})


def _wrapped(method: Callable[..., Any], run: Callable[..., Any]) -> Callable[..., Any]:
    """A `partialmethod` would build a new object for each call."""
    return lambda raw, /, *args, **options: run(raw, method, *args, **options)


def _read(raw: Any, method: Callable[..., Any], *args: Any, **options: Any) -> Any:
    reading = raw._breakerd_reading
    reading.resume()
    try:
        piece = method(raw, *args, **options)
    except BaseException as error:
        reading.fail(error)
        raise
    is_closed = raw.isclosed()
    if not is_closed or (piece and isinstance(reading, StreamBody)):
        reading.pause()
    if is_closed:
        reading.finish()
    return piece


def _iterate(raw: Any, method: Callable[..., Any], *args: Any, **options: Any) -> Any:
    return raw._breakerd_reading.all_of(method(raw, *args, **options))


def _close(raw: Any, method: Callable[..., Any], *args: Any, **options: Any) -> Any:
    # urllib3 itself closes a body whose chunks break off, before it raises the error.
    if raw._breakerd_reading.reader != threading.get_ident():
        raw._breakerd_reading.close()
    return method(raw, *args, **options)
