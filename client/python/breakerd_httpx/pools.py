"""Extends the pools of httpcore and httpcore2, so that they close a retired connection as they would an expired one."""

from __future__ import annotations

import sys
from typing import Any

from breakerd.balancing import Route, extend, routing

from .detours import assign_detours
from .dialer import SyncDialer
from .usage import AsyncBody, Body, Usage

_Mixin: Any = object  # The real base is a class of either library.


def balance_transport(transport: object, route: Route) -> None:
    """Prepares the pool of a transport, or logs why that is impossible."""
    pool: Any = getattr(transport, "_pool", None)
    if not isinstance(pool, _Pool):
        _extend_pool(pool, route)
    if route.trail and isinstance(pool, _Pool):
        route.trail.pool = pool


def _extend_pool(pool: Any, route: Route) -> None:
    if (core := _library_of(pool)) is None:
        route.warn_only_guarded("the transport is not an HTTPTransport or AsyncHTTPTransport")
    elif not hasattr(pool, "_assign_requests_to_connections"):
        route.warn_only_guarded("it needs httpcore 1.0.3 or later")
    elif getattr(pool, "_proxy", None) or isinstance(
        pool, (core.HTTPProxy, core.AsyncHTTPProxy, core.SOCKSProxy, core.AsyncSOCKSProxy)
    ):
        route.warn_only_guarded("the request goes through a proxy")
    else:
        for connection in pool.connections:
            # The calls of a busy connection cannot be counted.
            if connection.is_idle():
                _adopt(connection, pool)
        extend(pool, _Pool)


class _Pool(_Mixin):  # type: ignore[misc]
    _has_detours = False

    def _assign_requests_to_connections(self) -> Any:
        closing = assign_detours(self, _library_of(self)) if self._has_detours else []
        return closing + super()._assign_requests_to_connections()

    def create_connection(self, origin: object) -> Any:
        connection = super().create_connection(origin)
        _adopt(connection, self)
        return connection


class _Connection(_Mixin):  # type: ignore[misc]
    _usage: Usage

    def is_available(self) -> bool:
        return bool(super().is_available()) and self._usage.takes_calls()

    def is_idle(self) -> bool:
        return not self._usage.calls and bool(super().is_idle())

    def has_expired(self) -> bool:
        return not self._usage.calls and (self._usage.is_drained() or bool(super().has_expired()))


class _SyncConnection(_Connection):
    def handle_request(self, request: object) -> Any:
        call = self._usage.begin(self)
        try:
            response = super().handle_request(request)
        except BaseException as error:
            self._usage.fail(call, error)
            raise
        response.stream = Body(response.stream, self._usage, call)
        return response

    def _connect(self, request: object) -> Any:
        dialer = (route := routing.get()) and SyncDialer(self, request, route)
        stream, link = dialer.connect() if dialer and dialer.may_choose() else (super()._connect(request), None)
        self._usage.opened(link)
        return stream


class _AsyncConnection(_Connection):
    async def handle_async_request(self, request: object) -> Any:
        call = self._usage.begin(self)
        try:
            response = await super().handle_async_request(request)
        except BaseException as error:
            self._usage.fail(call, error)
            raise
        response.stream = AsyncBody(response.stream, self._usage, call)
        return response

    async def _connect(self, request: object) -> Any:
        # Other programs should not pay for importing anyio.
        from .async_dialer import AsyncDialer

        dialer = (route := routing.get()) and AsyncDialer(self, request, route)
        stream, link = await dialer.connect() if dialer and dialer.may_choose() else (await super()._connect(request), None)
        self._usage.opened(link)
        return stream


def _adopt(connection: Any, pool: object) -> None:
    core = _library_of(pool)
    if isinstance(connection, (core.HTTPConnection, core.AsyncHTTPConnection)):
        vars(connection).setdefault("_usage", Usage(core, pool, connection._origin))
        extend(connection, _SyncConnection if isinstance(connection, core.HTTPConnection) else _AsyncConnection)
    elif route := routing.get():
        route.warn_only_guarded("the pool's connections are not those of httpcore")


def _library_of(pool: object) -> Any:
    loaded = filter(None, map(sys.modules.get, ("httpcore", "httpcore2")))
    return next((core for core in loaded if isinstance(pool, (core.ConnectionPool, core.AsyncConnectionPool))), None)
