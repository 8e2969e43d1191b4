"""Lets a new HTTP/2 connection of httpcore take calls at once.

httpcore lowers its limit on streams by acquiring a semaphore 99 times, and yields to the event loop each time. In a busy loop,
each new connection would stall all calls, and a cancellation meanwhile would break it. httpcore2 does not yield there.
"""

from collections.abc import Callable
from typing import Any

from breakerd.base.extending import extend


class Converted:
    """An attribute whose new values pass through a function. It is read from the object as usual."""

    def __init__(self, convert: Callable[[Any], Any]) -> None:
        self._convert = convert

    def __set_name__(self, _owner: type, name: str) -> None:
        self._name = name

    def __set__(self, owner: object, value: object) -> None:
        vars(owner)[self._name] = self._convert(value)


def with_quick_start(protocol: Any) -> Any:
    """Returns the protocol's connection, extended if it has HTTP/2."""
    if (type(protocol).__module__, type(protocol).__name__) == ("httpcore", "AsyncHTTP2Connection"):
        extend(protocol, _QuickStart)
    return protocol


class _Streams:
    """A semaphore that yields only if it must wait."""

    def __init__(self, bound: int) -> None:
        # Other programs should not pay for importing anyio.
        import anyio

        self._free = anyio.Semaphore(bound, max_value=bound)

    async def acquire(self) -> None:
        self._free.acquire_nowait() if self._free.value else await self._free.acquire()

    async def release(self) -> None:
        self._free.release()


class _QuickStart:
    _max_streams_semaphore = Converted(lambda own: _Streams(own._bound) if hasattr(own, "_bound") else own)
