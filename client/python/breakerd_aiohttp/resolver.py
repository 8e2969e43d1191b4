"""Orders a resolver's answer for each new connection. aiohttp's DNS cache would rotate that order, so this one replaces it."""

import asyncio
import math
import socket
from collections.abc import Callable
from contextvars import ContextVar
from time import monotonic

from aiohttp.abc import AbstractResolver, ResolveResult

Answer = list[ResolveResult]


class OrderingResolver(AbstractResolver):
    """Keeps up to `size_max` answers for `ttl` seconds, or for ever if that is None."""

    def __init__(self, resolver: AbstractResolver, ttl: float | None, size_max: int) -> None:
        self._resolver, self._ttl, self._size_max = resolver, math.inf if ttl is None else ttl, size_max
        self._lookups: dict[tuple[str, int], asyncio.Task[Answer]] = {}
        self.answers: dict[tuple[str, int], tuple[Answer, float]] = {}  # With their expiry, the least recently used first.

    async def resolve(self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET) -> Answer:
        if self._size_max:
            answer, is_fresh = await self._cached(host, port, family)
        else:
            answer, is_fresh = await self._resolver.resolve(host, port, family=family), True
        order = ordering.get()
        return order(answer, is_fresh) if order and answer else answer

    async def close(self) -> None:
        """Ends the lookups. The wrapped resolver is its owner's to close."""
        for lookup in self._lookups.values():
            lookup.cancel()

    async def _cached(self, host: str, port: int, family: socket.AddressFamily) -> tuple[Answer, bool]:
        """Also returns whether the answer is fresh from the resolver."""
        name = (host, port)
        answer, expiry = self.answers.pop(name, ([], -math.inf))
        if monotonic() < expiry:
            # Connections without weights take turns, as with aiohttp's cache.
            self.answers[name] = (answer[1:] + answer[:1], expiry)
            return self.answers[name][0], False
        if name not in self._lookups:
            self._lookups[name] = asyncio.ensure_future(self._resolver.resolve(host, port, family=family))
            self._lookups[name].add_done_callback(lambda _: self._keep(name))
        # Other requests may wait for the same lookup.
        return await asyncio.shield(self._lookups[name]), True

    def _keep(self, name: tuple[str, int]) -> None:
        lookup = self._lookups.pop(name)
        if not lookup.cancelled() and lookup.exception() is None:
            self.answers[name] = (lookup.result(), monotonic() + self._ttl)
        if len(self.answers) > self._size_max:
            del self.answers[next(iter(self.answers))]


ordering: ContextVar[Callable[[Answer, bool], Answer] | None] = ContextVar("breakerd_ordering", default=None)
