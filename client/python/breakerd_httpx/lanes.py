"""Spreads the parallel calls of an async client over several HTTP/2 connections to one name.

A synchronous client keeps one such connection to a name.
"""

from contextlib import suppress
from time import monotonic
from typing import Any

import anyio

from breakerd.balance.balancing import Route
from breakerd.base.tasks import Task
from breakerd.call.attempt_scope import attempt_scope
from breakerd.http.exchange import sending

LANES_MAX = 6  # A few callers then reach most pods of a small service.
WAIT = 0.1  # Seconds. That covers a handshake within a region, and a call then takes a busy connection.
READ_TIME = 0.005  # Seconds to read the frames that have already arrived. Nothing shows how many TLS has buffered.
TIMEOUT = 10.0  # Seconds to open a further connection.
RETRY_PAUSE = 5.0  # Seconds after a further connection has failed, or has found no address.


class _OpenedError(Exception):
    """Stops a request once its connection is open, before any of it is written."""


class Opening:
    """A further connection, which a background task opens and then adds to the pool."""

    def __init__(self, pool: Any, request: Any, route: Route, address: str | None, wait: float) -> None:
        self.origin, self.address, self.awaited_until = request.url.origin, address, monotonic() + wait
        self.connection, self.waiting, self.ended = pool.create_connection(self.origin), 0, anyio.Event()
        self.task = Task(lambda: self._open(pool, request, route, address), self.ended.set)

    async def _open(self, pool: Any, request: Any, first: Route, address: str | None) -> None:
        """httpcore only connects for a request. The program's trace belongs to its own."""

        async def stop(event: str, _details: object) -> None:
            if event.endswith("send_request_headers.started"):
                raise _OpenedError

        attempt_scope.set(None)
        sending.set(None)
        route, usage, is_adopted = first.for_further_connection(address), self.connection._usage, False
        extensions = {"trace": stop, "sni_hostname": request.extensions.get("sni_hostname"), "timeout": {"connect": TIMEOUT}}
        try:
            with route, anyio.fail_after(2 * TIMEOUT):
                await self.connection.handle_async_request(usage.core.Request("GET", request.url, extensions=extensions))
        except Exception as error:
            is_adopted = isinstance(error, _OpenedError) and self in pool.openings and pool.adopt(self.connection)
        finally:
            route.end_without_call()
            pool.openings.discard(self)
            if not is_adopted:
                route.upstream(usage.host, usage.port).next_opening = monotonic() + RETRY_PAUSE
                with anyio.CancelScope(shield=True), suppress(Exception):
                    await self.connection.aclose()


async def least_busy(pool: Any, request: Any, route: Route) -> Any:
    """Returns the connection for a call, if the name has one with HTTP/2. Ties go to the oldest, so the others can close."""
    origin = request.url.origin
    if not (lanes := await _open_lanes(pool, request)):
        return None
    if (load := min(map(_load, lanes))) > 0:
        pending = [each for each in pool.openings if each.origin == origin]
        awaited = [each for each in pending if each.awaited_until > monotonic()]
        if all(each.waiting for each in awaited) and (opening := _open_further(pool, request, route, lanes, pending)):
            awaited.append(opening)
        if (opening := min(awaited, key=lambda each: each.waiting, default=None)) and opening.waiting < load:
            opening.waiting += 1
            with anyio.move_on_after(opening.awaited_until - monotonic()):
                await opening.ended.wait()
            lanes = await _open_lanes(pool, request)
    return min(lanes, key=_load, default=None)


async def _open_lanes(pool: Any, request: Any) -> list[Any]:
    """Returns the connections, of which the least busy is open. A server may close one while the others have the calls."""
    lanes: list[Any] = pool.lanes(request.url.origin)
    for _ in range(len(lanes) if len(lanes) > 1 else 0):
        if not lanes or not (best := min(lanes, key=_load)).has_unread_frames():
            break
        with anyio.move_on_after(READ_TIME):
            await best.read_frames(request)
        lanes = pool.lanes(request.url.origin)
    return lanes


def _open_further(pool: Any, request: Any, route: Route, lanes: list[Any], pending: list[Opening]) -> Opening | None:
    links = [each._usage.link for each in lanes]
    upstream, address = links[0].upstream, None
    if len(lanes) + len(pending) >= LANES_MAX or monotonic() < upstream.next_opening or not pool.has_spare_room():
        return None
    if links[0].address and (weighing := route.weighing(upstream.addresses)):
        address = weighing.pick_further({each.address for each in (*links, *pending)})
        if address is None:
            upstream.next_opening = monotonic() + RETRY_PAUSE
            return None
    pool.openings.add(opening := Opening(pool, request, route, address, WAIT if upstream.connect_time < WAIT else 0))
    return opening


def _load(connection: Any) -> int:
    """Counts the calls that have no headers yet, so that streams and downloads add no connections."""
    return int(connection._usage.unanswered)
