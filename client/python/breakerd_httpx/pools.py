"""Extends the pools of httpcore and httpcore2, so that they close a retired connection as they would an expired one."""

import functools
import math
from contextlib import suppress
from operator import attrgetter
from typing import Any

from breakerd.balance.balancing import Detour, Route, Trail, routing
from breakerd.balance.internals import first_difference
from breakerd.base.extending import extend
from breakerd.pool.progress import Binding

from .dialer import SyncDialer, missing_for_dialer
from .quick_start import Converted, with_quick_start
from .usage import AsyncBody, Body, Usage
from .watching import Mixin, library_of

DETOUR = "breakerd_detour"  # The extension of a second attempt's request.
TEST = "breakerd_test"  # That of a test, until it has its connection.
POOL_NEEDS = (
    *("_assign_requests_to_connections()", "create_connection(origin)"),
    *("_connections", "_max_connections", "_max_keepalive_connections", "_optional_thread_lock", "_requests"),
)
STREAM_WINDOW, WINDOW_AMPLE = 2**24 + 2**16, 2**30  # Bytes. httpcore lets a server send the first on each stream.


def balance_transport(transport: object, route: Route) -> None:
    """Prepares the pool of a transport, or logs why that is impossible."""
    pool: Any = getattr(transport, "_pool", None)
    if not isinstance(pool, _Pool):
        _extend_pool(pool, route)
    if route.trail and isinstance(pool, _Pool):
        route.trail.pool = pool


def has_room(trail: Trail, detour: Detour) -> bool:
    """Returns whether a second attempt would get a connection at once. An unknown pool shows that only when it is asked."""
    return trail.pool is None or bool(trail.pool._has_room_for(detour))


def _extend_pool(pool: Any, route: Route) -> None:
    if (core := library_of(pool)) is None:
        route.warn_only_guarded("the transport is not an HTTPTransport or AsyncHTTPTransport")
    elif getattr(pool, "_proxy", None) or isinstance(
        pool, (core.HTTPProxy, core.AsyncHTTPProxy, core.SOCKSProxy, core.AsyncSOCKSProxy)
    ):
        route.warn_only_guarded("the request goes through a proxy")
    elif missing := _missing_in(core, pool):
        route.warn_only_guarded(f"this {core.__name__} has no {missing} as in httpcore 1.0.3")
    else:
        for connection in pool.connections:
            # The calls of a busy connection cannot be counted.
            if connection.is_idle():
                _adopt(connection, pool)
        vars(pool).setdefault("openings", set())
        extend(pool, _Pool if isinstance(pool, core.ConnectionPool) else _AsyncPool)


def _missing_in(core: Any, pool: object) -> str | None:
    is_sync = isinstance(pool, core.ConnectionPool)
    queued = "_sync.connection_pool.PoolRequest" if is_sync else "_async.connection_pool.AsyncPoolRequest"
    sample = (core.HTTPConnection if is_sync else core.AsyncHTTPConnection)(core.Origin(b"http", b"localhost", 80))
    return (
        first_difference(pool, *POOL_NEEDS)
        or first_difference(core, f"{queued}(request)", f"{queued}.is_queued()", f"{queued}.assign_to_connection(connection)")
        or first_difference(attrgetter(queued)(core)(None), "request", "connection")
        or first_difference(sample, "_connection", "_origin")
        or missing_for_dialer(core, sample)
    )


class _Pool(Mixin):  # type: ignore[misc]
    _has_detours = False

    def handle_request(self, request: Any) -> Any:
        self._plan_test(request)
        return super().handle_request(request)

    def _assign_requests_to_connections(self) -> Any:
        closing = self._assign_detours() if self._has_detours else []
        return closing + super()._assign_requests_to_connections()

    def create_connection(self, origin: object) -> Any:
        connection = super().create_connection(origin)
        _adopt(connection, self)
        return connection

    def is_full(self) -> bool:
        """Returns whether it may open no further connection."""
        return bool(len(self._connections) >= self._max_connections)

    def _plan_test(self, request: Any) -> bool:
        """Marks a request that tests an avoided address, and returns whether it does."""
        route, origin = routing.get(), request.url.origin
        if is_test := route is not None and route.plan_test(origin.host.decode("ascii"), origin.port, self._has_room_for_test):
            self._has_detours, request.extensions = True, {**request.extensions, TEST: True}
        return is_test

    def _has_room_for_test(self) -> bool:
        """Like a detour that accepts no open connection."""
        return self._has_room_for(Detour(None, set(), math.inf))

    def _has_room_for(self, detour: Detour) -> bool:
        with self._optional_thread_lock:
            self._has_detours = True
            if any(request.is_queued() for request in self._requests):
                return False
            return not self.is_full() or any(each.is_idle() or _suits(each, detour) for each in self._unreserved())

    def _assign_detours(self) -> list[Any]:
        """Keeps second attempts and tests from the first available connection. Returns the idle ones that have made room."""
        closing: list[Any] = []
        is_behind_others = False
        for queued in [request for request in self._requests if request.is_queued()]:
            detour, origin = queued.request.extensions.get(DETOUR), queued.request.url.origin
            is_test = queued.request.extensions.pop(TEST, False)
            free = self._unreserved() if (detour or is_test) and not is_behind_others else []
            if detour:
                suitable = (each for each in free if each.can_handle_request(origin) and _suits(each, detour))
                connection = next(suitable, None) or self._open_at_once(origin, free, closing)
                queued.assign_to_connection(connection or _NoConnection(library_of(self)))
            elif is_test and (connection := self._open_at_once(origin, free, closing)):
                if isinstance(connection, _Connection):
                    connection._usage.is_reserved = True
                queued.assign_to_connection(connection)
            else:
                is_behind_others = True
        return closing

    def _open_at_once(self, origin: object, free: list[Any], closing: list[Any]) -> Any:
        """Returns a new connection, if there is room or an idle one can make some."""
        if self.is_full() and (idle := next((each for each in free if each.is_idle()), None)):
            self._connections.remove(idle)
            closing.append(idle)
        if self.is_full():
            return None
        self._connections.append(connection := self.create_connection(origin))
        return connection

    def _unreserved(self) -> list[Any]:
        """Leaves out the idle connections that another request is about to use."""
        assigned = {request.connection for request in self._requests}
        return [each for each in self._connections if not (each.is_idle() and each in assigned)]


class _AsyncPool(_Pool):
    openings: set[Any]  # The further connections that are being opened.

    async def handle_async_request(self, request: Any) -> Any:
        if (route := routing.get()) and not route.detour and not self._plan_test(request) and self.lanes(request.url.origin):
            # Other programs should not pay for importing anyio.
            from .lanes import least_busy

            if connection := await least_busy(self, request, route):
                # httpcore takes the first that is available.
                self._connections.remove(connection)
                self._connections.insert(0, connection)
        return await super().handle_async_request(request)

    async def aclose(self) -> None:
        while self.openings:
            self.openings.pop().task.cancel()
        await super().aclose()

    def lanes(self, origin: object) -> list[Any]:
        """Returns the HTTP/2 connections that take calls, the oldest first."""
        lanes = (each for each in self._connections if _is_lane(each) and each.can_handle_request(origin))
        return sorted(lanes, key=lambda each: each._usage.link.opened_at)

    def has_spare_room(self) -> bool:
        """Further connections leave half of the pool to other names, and never make it close an idle one."""
        return bool(
            len(self._connections) + len(self.openings) < min(self._max_connections / 2, self._max_keepalive_connections)
        )

    def adopt(self, connection: Any) -> bool:
        """Adds a further connection, if it has HTTP/2 and there is still room."""
        if is_adopted := _is_lane(connection) and not self.is_full():
            self._connections.append(connection)
        return is_adopted


class _NoConnection:
    """Fails a second attempt that would have to wait."""

    def __init__(self, core: Any) -> None:
        self._core = core

    def handle_request(self, _request: object) -> None:
        raise self._core.PoolTimeout

    handle_async_request = handle_request


class _Connection(Mixin):  # type: ignore[misc]
    _usage: Usage

    def is_available(self) -> bool:
        usage = self._usage
        return bool(super().is_available()) and usage.takes_calls() and not (usage.is_being_checked or usage.is_reserved)

    def is_idle(self) -> bool:
        # httpcore asks each connection once for each idle one.
        usage = self._usage
        return not (usage.calls or usage.is_being_checked) and bool(super().is_idle())

    def has_expired(self) -> bool:
        return not self._usage.is_used() and (self._usage.is_drained() or bool(super().has_expired()))


class _SyncConnection(_Connection):
    def handle_request(self, request: object) -> Any:
        call = self._usage.begin(self, is_open=self._connection is not None)
        try:
            response = super().handle_request(request)
        except BaseException as error:
            self._usage.end(call, error)
            raise
        response.stream = Body(response.stream, functools.partial(self._usage.end, call))
        return response

    def _connect(self, request: object) -> Any:
        dialer = (route := routing.get()) and SyncDialer(self, request, route)
        stream, link = dialer.connect() if dialer and dialer.may_choose() else (super()._connect(request), None)
        self._usage.opened(link)
        return stream


class _AsyncConnection(_Connection):
    _connection: Any = Converted(with_quick_start)

    async def handle_async_request(self, request: object) -> Any:
        call = self._usage.begin(self, is_open=self._connection is not None)
        self._usage.unanswered += 1
        try:
            response = await super().handle_async_request(request)
        except BaseException as error:
            self._end_call(call, error)
            raise
        finally:
            self._usage.unanswered -= 1
        response.stream = AsyncBody(response.stream, functools.partial(self._end_call, call))
        return response

    async def _connect(self, request: object) -> Any:
        # Other programs should not pay for importing anyio.
        from .async_dialer import AsyncDialer

        dialer = (route := routing.get()) and AsyncDialer(self, request, route)
        # A transport of asyncio keeps the context that has opened it, and must not keep the route's client.
        with Binding(routing, None):
            stream, link = await dialer.connect() if dialer and dialer.may_choose() else (await super()._connect(request), None)
        self._usage.opened(link)
        return stream

    def has_http2(self) -> bool:
        return isinstance(self._connection, self._usage.core.AsyncHTTP2Connection)

    def has_unread_frames(self) -> bool:
        """Returns whether the server has written to an idle HTTP/2 connection, which httpcore does not read."""
        protocol = self._connection
        return (
            not self._usage.calls
            and hasattr(protocol, "_network_stream")
            and protocol._network_stream.get_extra_info("is_readable")
            and not first_difference(protocol, "_read_incoming_data(request)", "_receive_remote_settings_change(event)")
        )

    async def read_frames(self, request: object) -> None:
        """Reads those until it is cancelled. It ends by retiring the connection, if the server has closed that."""
        protocol, self._usage.is_being_checked = self._connection, True
        try:
            with suppress(Exception):
                while True:
                    events = {type(event).__name__: event for event in await protocol._read_incoming_data(request)}
                    if "ConnectionTerminated" in events:
                        break
                    if "RemoteSettingsChanged" in events:
                        await protocol._receive_remote_settings_change(events["RemoteSettingsChanged"])
        finally:
            self._usage.is_being_checked = False
        if self._usage.link:
            self._usage.link.is_retired = True

    def _end_call(self, call: object, error: BaseException | None = None) -> None:
        """httpcore leaves the HTTP/2 stream of a lost attempt open, and never returns the window that its answer uses.

        Resetting it would be worse: h2 answers each late frame with another reset, until the server ends the connection.
        """
        route, link = self._usage.end(call, error), self._usage.link
        if route and link and route.has_lost() and self.has_http2():
            link.retire_with_token()
            # The connection may have closed.
            with suppress(Exception):
                state = self._connection._h2_state
                if state.inbound_flow_control_window < WINDOW_AMPLE:
                    state.increment_flow_control_window(STREAM_WINDOW)


def _is_lane(connection: Any) -> bool:
    link = connection._usage.link if isinstance(connection, _AsyncConnection) and connection.has_http2() else None
    return link is not None and not link.is_retired and connection.is_available() and not connection.has_expired()


def _suits(connection: Any, detour: Detour) -> bool:
    link = connection._usage.link if hasattr(connection, "_usage") else None
    return link is not None and detour.accepts(link) and connection.is_available() and not connection.has_expired()


def _adopt(connection: Any, pool: Any) -> None:
    core = library_of(pool)
    if isinstance(connection, (core.HTTPConnection, core.AsyncHTTPConnection)):
        vars(connection).setdefault("_usage", Usage(core, pool, pool._optional_thread_lock, connection._origin))
        extend(connection, _SyncConnection if isinstance(connection, core.HTTPConnection) else _AsyncConnection)
    elif route := routing.get():
        route.warn_only_guarded("the pool's connections are not those of httpcore")
