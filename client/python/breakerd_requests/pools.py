"""Retires the connections of urllib3's pools. A connection is closed only by the thread that has taken it from its pool."""

from typing import Any

import urllib3

from breakerd.balance.balancing import Detour, Link, Route, Trail, routing
from breakerd.balance.internals import first_difference
from breakerd.base.extending import extend

from .dialer import Dialer, has_default_dialer, missing_for_dialer
from .watching import NEEDS

POOL_NEEDS = (*NEEDS, "conn_kw", "pool", "proxy")


def balance_pool(pool: object, route: Route) -> None:
    """Prepares the pool of a request, or logs why that is impossible."""
    route.has_pool = True
    if route.trail:
        route.trail.pool = pool
    if isinstance(pool, _Pool):
        return
    if not isinstance(pool, urllib3.HTTPConnectionPool):
        route.warn_only_guarded("the pool is not one of urllib3")
    elif missing := first_difference(pool, *POOL_NEEDS) or missing_for_dialer():
        route.warn_only_guarded(f"this urllib3 has no {missing} as in version 2")
    elif pool.proxy is not None or "_socks_options" in pool.conn_kw:
        route.warn_only_guarded("the request goes through a proxy")
    else:
        extend(pool, _Pool)


def has_room(trail: Trail, _detour: Detour) -> bool:
    """Returns whether a second attempt would get a connection at once. Only our own pool can be kept from blocking."""
    pool = trail.pool
    return not getattr(pool, "block", True) or (isinstance(pool, _Pool) and pool.pool is not None and not pool.pool.empty())


class _Pool(urllib3.HTTPConnectionPool):
    """urllib3 has no public hook between taking a connection and using it. It reopens a closed one by itself."""

    port: int

    def _get_conn(self, timeout: float | None = None) -> Any:
        route = routing.get()
        return super()._get_conn(0 if route and route.detour else timeout)

    def _make_request(self, conn: Any, *args: Any, **options: Any) -> Any:
        if route := routing.get():
            self._assign_call(conn, route)
        return super()._make_request(conn, *args, **options)

    def _put_conn(self, conn: Any) -> None:
        if (link := _link_of(conn)) and link.is_retired:
            conn.close()
        super()._put_conn(conn)

    def _assign_call(self, connection: Any, route: Route) -> None:
        link = _link_of(connection)
        is_test = route.plan_test(
            self.host, self.port, lambda: (link is not None or connection.is_closed) and has_default_dialer(self, connection)
        )
        if link:
            route.reuse(link)
            if route.detour.accepts(link) if route.detour else not (link.is_retired or is_test):
                return
            route.leave()
            connection.close()
        if not has_default_dialer(self, connection):
            route.warn_only_retired("the program has its own pool class, connection class or create_connection")
        elif connection.is_closed:
            connection._breakerd_link = None
            extend(connection, Dialer)
            return
        connection._breakerd_link = link = Link(route.upstream(self.host, self.port))
        route.use(link)


def _link_of(connection: object) -> Link | None:
    return None if getattr(connection, "sock", None) is None else getattr(connection, "_breakerd_link", None)
