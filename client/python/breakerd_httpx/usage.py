"""Counts the calls of a connection, so that retiring fails none of them.

httpcore's own state is not enough: an HTTP/2 connection reads idle while a call waits for a free stream, and afterwards.
The count changes only under the pool's lock, or the pool could close a connection that another thread has begun to use.
"""

import weakref
from collections.abc import Callable
from typing import Any

from breakerd.balance.balancing import Link, Route, routing


class Usage:
    """The calls of one connection. Those of a client without `balance`, which may share the transport, have no route."""

    def __init__(self, core: Any, pool: Any, lock: Any, origin: Any) -> None:
        self.core, self.pool = core, weakref.proxy(pool)
        self.host: str = origin.host.decode("ascii")
        self.port: int = origin.port
        self.calls: dict[object, Route | None] = {}
        self.unanswered = 0  # The async calls that wait for their headers.
        self.is_being_checked = False  # Whether a call reads it, to learn if the server has closed it.
        self.is_reserved = False  # Whether a test is opening it, so that no other call may wait for it.
        self.link: Link | None = None
        self._lock = lock

    def begin(self, connection: object, *, is_open: bool) -> object:
        """Returns the key of a new call, or raises the error at which the pool takes another connection."""
        route, link, call = routing.get(), self.link, object()
        if route and link:
            route.reuse(link)
        with self._lock:
            is_taken = self.is_reserved and bool(self.calls)
            if is_taken or not self.takes_calls() or (is_open and connection not in self.pool.connections):
                if route:
                    route.leave()
                raise self.core.ConnectionNotAvailable
            self.calls[call] = route
        if route and link is None and (is_open or self.link):
            # Another thread has just opened it, or a client without the option.
            self.link = self.link or Link(route.upstream(self.host, self.port))
            route.use(self.link)
        return call

    def reserve(self) -> bool:
        """Keeps the connection for the call that opens it, unless others already wait for it."""
        with self._lock:
            self.is_reserved = len(self.calls) == 1
            return self.is_reserved

    def opened(self, link: Link | None) -> None:
        """Attributes the calls that have waited for the connection."""
        self.is_reserved = False
        if opener := routing.get():
            self.link = link = link or Link(opener.upstream(self.host, self.port))
            for route in filter(None, self.calls.copy().values()):
                route.use(link)

    def end(self, call: object, error: BaseException | None = None) -> Route | None:
        """Ends a call, and returns its route."""
        with self._lock:
            route = self.calls.pop(call, None)
        if route and isinstance(error, self.core.ConnectionNotAvailable):
            route.leave()
        return route

    def is_used(self) -> bool:
        """Returns whether the pool must leave the connection open."""
        return bool(self.calls) or self.is_being_checked

    def takes_calls(self) -> bool:
        """A retired connection does while it is busy and cannot be replaced. Calls would time out behind a long stream."""
        if self.link is None or not self.link.is_retired:
            return True
        return bool(self.calls) and self.pool.is_full() and not any(each.is_idle() for each in self.pool.connections)

    def is_drained(self) -> bool:
        """Returns whether the connection is retired and has no calls. It then never gets another."""
        return self.link is not None and self.link.is_retired and not self.calls


class _Body:
    def __init__(self, stream: Any, end_call: Callable[[], object]) -> None:
        self._stream, self._end_call = stream, end_call


class Body(_Body):
    """Ends its call when the pool closes it."""

    def __iter__(self) -> Any:
        return iter(self._stream)

    def close(self) -> None:
        try:
            self._stream.close()
        finally:
            self._end_call()


class AsyncBody(_Body):
    """Ends its call when the pool closes it."""

    def __aiter__(self) -> Any:
        return aiter(self._stream)

    async def aclose(self) -> None:
        try:
            await self._stream.aclose()
        finally:
            self._end_call()
