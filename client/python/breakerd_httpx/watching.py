"""Shows a request's exchange when it waits for httpcore's pool, and whether its connection has died while it was idle."""

import sys
from contextlib import suppress
from typing import Any

from breakerd.balance.internals import first_difference
from breakerd.base.extending import extend
from breakerd.http.exchange import Exchange, sending
from breakerd.http.idleness import Idleness
from breakerd.outcome.codes import is_of_type
from breakerd.pool.progress import Binding

from .usage import AsyncBody, Body

NEEDS = ("create_connection(origin)", "connections")

Mixin: Any = object  # The real base is a class of either library.


def watched(transport: Any) -> Any:
    """Prepares the transport's pool, if it has one of httpcore, and returns the transport."""
    pool: Any = getattr(transport, "_pool", None)
    if not isinstance(pool, _Pool) and (core := library_of(pool)) and not first_difference(pool, *NEEDS):
        extend(pool, _SyncPool if isinstance(pool, core.ConnectionPool) else _AsyncPool)
        for connection in pool.connections:
            _watch(connection, pool)
    return transport


def library_of(pool: object) -> Any:
    """Returns the module httpcore or httpcore2, or None for a pool of neither."""
    loaded = filter(None, map(sys.modules.get, ("httpcore", "httpcore2")))
    return next((core for core in loaded if isinstance(pool, (core.ConnectionPool, core.AsyncConnectionPool))), None)


def _watch(connection: Any, pool: object) -> Any:
    core = library_of(pool)
    vars(connection).update(_breakerd_idleness=Idleness(), _breakerd_core=core)
    extend(connection, _SyncConnection if isinstance(pool, core.ConnectionPool) else _AsyncConnection)
    return connection


class _Pool(Mixin):  # type: ignore[misc]
    def create_connection(self, origin: object) -> Any:
        return _watch(super().create_connection(origin), self)

    def _breakerd_fail(self, exchange: Exchange | None, error: Exception) -> None:
        """A mock of the pool raises errors without a connection."""
        if exchange and not isinstance(error, library_of(self).PoolTimeout):
            exchange.leave_queue()


class _SyncPool(_Pool):
    def handle_request(self, request: object) -> Any:
        if exchange := sending.get():
            exchange.enter_queue()
        try:
            return super().handle_request(request)
        except Exception as error:
            self._breakerd_fail(exchange, error)
            raise


class _AsyncPool(_Pool):
    async def handle_async_request(self, request: object) -> Any:
        if exchange := sending.get():
            exchange.enter_queue()
        try:
            return await super().handle_async_request(request)
        except Exception as error:
            self._breakerd_fail(exchange, error)
            raise


class _Connection(Mixin):  # type: ignore[misc]
    _breakerd_idleness: Idleness

    def _breakerd_begin(self) -> Exchange | None:
        self._breakerd_idleness.begin_request()
        if exchange := sending.get():
            exchange.leave_queue()
        return exchange

    def _breakerd_fail(self, exchange: Exchange | None, error: BaseException) -> None:
        core, idleness = self._breakerd_core, self._breakerd_idleness
        idleness.end_request()
        if exchange and isinstance(error, core.ConnectionNotAvailable):
            exchange.enter_queue()
        elif exchange and idleness.is_unproven and not _has_read_a_part(self):
            exchange.has_lost_idle_connection = _is_reset_or_close(error, core)

    def _breakerd_follow(self, response: Any, body: type[Body | AsyncBody]) -> Any:
        self._breakerd_idleness.begin_response()
        response.stream = body(response.stream, self._breakerd_idleness.end_request)
        return response


class _SyncConnection(_Connection):
    def handle_request(self, request: object) -> Any:
        exchange = self._breakerd_begin()
        try:
            response = super().handle_request(request)
        except BaseException as error:
            self._breakerd_fail(exchange, error)
            raise
        return self._breakerd_follow(response, Body)


class _AsyncConnection(_Connection):
    async def handle_async_request(self, request: object) -> Any:
        exchange = self._breakerd_begin()
        try:
            # A transport of asyncio keeps the context that has opened it, and must not keep the exchange's client.
            with Binding(sending, None):
                response = await super().handle_async_request(request)
        except BaseException as error:
            self._breakerd_fail(exchange, error)
            raise
        return self._breakerd_follow(response, AsyncBody)


def _is_reset_or_close(error: BaseException, core: Any) -> bool:
    """httpcore has no type of its own for a close, and passes on that of anyio if a write meets it."""
    if isinstance(error, core.RemoteProtocolError):
        return str(error).startswith("Server disconnected")
    return isinstance(error, (core.ReadError, core.WriteError)) or is_of_type(error, "anyio.EndOfStream")


def _has_read_a_part(connection: Any) -> bool:
    """Returns whether the headers of an HTTP/1.1 response have begun."""
    with suppress(AttributeError):
        return bool(connection._connection._h11_state.trailing_data[0])
    return False
