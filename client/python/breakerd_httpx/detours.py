"""Assigns second attempts to their connections, before httpcore would give them the first one that is available."""

from __future__ import annotations

from typing import Any

from breakerd.balancing import Detour, Trail

DETOUR = "breakerd_detour"  # The extension of a second attempt's request.


def has_room(trail: Trail, detour: Detour) -> bool:
    """Returns whether a second attempt would get a connection at once. An unknown pool shows that only when it is asked."""
    pool = trail.pool
    if pool is None:
        return True
    with pool._optional_thread_lock:
        pool._has_detours = True
        if any(request.is_queued() for request in pool._requests):
            return False
        return len(pool._connections) < pool._max_connections or any(
            each.is_idle() or _suits(each, detour) for each in _unreserved(pool)
        )


def assign_detours(pool: Any, core: Any) -> list[Any]:
    """Returns the idle connections that have made room, for the pool to close. This needs the pool's lock."""
    closing, is_behind_others = [], False
    for queued in [request for request in pool._requests if request.is_queued()]:
        detour, origin = queued.request.extensions.get(DETOUR), queued.request.url.origin
        if detour is None:
            is_behind_others = True
            continue
        free = [] if is_behind_others else _unreserved(pool)
        connection = next((each for each in free if each.can_handle_request(origin) and _suits(each, detour)), None)
        if connection is None:
            idle = next((each for each in free if each.is_idle()), None)
            if idle and len(pool._connections) >= pool._max_connections:
                pool._connections.remove(idle)
                closing.append(idle)
            if len(pool._connections) < pool._max_connections:
                pool._connections.append(connection := pool.create_connection(origin))
        queued.assign_to_connection(connection or _NoConnection(core))
    return closing


def _unreserved(pool: Any) -> list[Any]:
    """Leaves out the idle connections that another request is about to use."""
    assigned = {request.connection for request in pool._requests}
    return [each for each in pool._connections if not (each.is_idle() and each in assigned)]


def _suits(connection: Any, detour: Detour) -> bool:
    link = connection._usage.link if hasattr(connection, "_usage") else None
    return link is not None and detour.accepts(link) and connection.is_available() and not connection.has_expired()


class _NoConnection:
    """Fails a second attempt that would have to wait."""

    def __init__(self, core: Any) -> None:
        self._core = core

    def handle_request(self, _request: object) -> None:
        raise self._core.PoolTimeout

    handle_async_request = handle_request
