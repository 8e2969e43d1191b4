"""A connector that separates the wait for a free connection from the service's latency, and implements `balance`."""

import functools
import weakref
from typing import Any, cast

from aiohttp import ClientRequest, DefaultResolver, TCPConnector
from aiohttp.connector import Connection

from breakerd.balance.balancing import Link, Route
from breakerd.balance.internals import first_difference
from breakerd.balance.opening import Opening
from breakerd.base.hosts import host_name
from breakerd.http.exchange import sending

from .resolver import Answer, OrderingResolver, ordering
from .sending import Sending


class BreakerConnector(TCPConnector):
    """The connector for a session with `BreakerMiddleware`. Other options are passed to `TCPConnector`."""

    def __init__(self, *, balance: bool = False, **options: Any) -> None:
        self._links: weakref.WeakKeyDictionary[object, Link] = weakref.WeakKeyDictionary()  # By the connection's protocol.
        self._ordering = self._default_resolver = None
        if balance:
            if (resolver := options.get("resolver")) is None:
                resolver = self._default_resolver = DefaultResolver(loop=options.get("loop"))
            # The defaults are aiohttp's.
            size_max = options.get("dns_cache_max_size", 1000) if options.get("use_dns_cache", True) else 0
            self._ordering = OrderingResolver(resolver, options.get("ttl_dns_cache", 10), size_max)
            options |= {"resolver": self._ordering, "use_dns_cache": False}
        super().__init__(**options)

    async def connect(self, req: ClientRequest, *args: Any, **options: Any) -> Connection:
        """Returns a connection for the request."""
        if (exchange := _exchange_of(req)) is None:
            return await super().connect(req, *args, **options)
        if route := self._ordering and self._route(req, exchange):
            exchange.route = route
            try:
                connection = await self._usable_connection(exchange, route, req, *args, **options)
            finally:
                exchange.route, exchange.skips_kept_connections = None, False
        else:
            exchange.enter_queue()
            connection = await super().connect(req, *args, **options)
            exchange.leave_queue()
        exchange.begin_upload()
        return connection

    async def _usable_connection(
        self, exchange: Sending, route: Route, req: ClientRequest, *args: Any, **options: Any
    ) -> Connection:
        """Returns a connection that is not retired. It closes retired ones here, where no other call can be using them."""
        route.plan_test(req.url.raw_host or "", req.url.port or 0, lambda: self._has_room(req))
        while True:
            route.leave()
            exchange.enter_queue()
            connection = await super().connect(req, *args, **options)
            is_kept = exchange.leave_queue()
            if not (is_kept and (transport := connection.transport)):
                return connection
            protocol = transport.get_protocol()
            if (link := self._links.get(protocol)) is None:
                # An unguarded request has opened it.
                link = self._links[protocol] = Link(route.upstream(req.url.raw_host or "", req.url.port or 0))
            route.reuse(link)
            if not (link.is_retired or route.tested):
                return connection
            # A test replaces one kept connection, because aiohttp's limits do not count idle ones.
            connection.close()
            exchange.skips_kept_connections = route.tested is not None

    def _has_room(self, request: ClientRequest) -> bool:
        """Returns whether a new connection would not have to wait."""
        is_known = not first_difference(self, "_available_connections(key)")
        return is_known and self._available_connections(request.connection_key) > 0

    def _get(self, key: Any, *args: Any, **options: Any) -> Any:
        """aiohttp looks for a kept connection here, and has none without a key."""
        is_skipped = self._ordering and isinstance(exchange := sending.get(), Sending) and exchange.skips_kept_connections
        return super()._get(cast("Any", None) if is_skipped else key, *args, **options)

    async def _create_connection(self, req: ClientRequest, *args: Any, **options: Any) -> Any:
        """aiohttp documents this method for subclasses, and calls it once the limit allows a new connection."""
        if exchange := _exchange_of(req):
            exchange.leave_queue()
        if not (exchange and (route := exchange.route)):
            return await super()._create_connection(req, *args, **options)
        opening = Opening(route, route.upstream(req.url.raw_host or "", req.url.port or 0))
        outer = ordering.get()
        ordering.set(functools.partial(_ordered, opening))
        try:
            protocol = await super()._create_connection(req, *args, **options)
        except BaseException as error:
            opening.fail(error)
            raise
        finally:
            ordering.set(outer)
        peer = protocol.transport and protocol.transport.get_extra_info("peername")
        self._links[protocol] = link = opening.succeed(host_name("", *peer[:2]) if peer else None)
        route.use(link)
        return protocol

    def clear_dns_cache(self, host: str | None = None, port: int | None = None) -> None:
        """Removes the cached DNS answer for one host and port, or all cached answers if neither is given."""
        super().clear_dns_cache(host, port)
        if self._ordering:
            self._ordering.answers = {
                name: kept for name, kept in self._ordering.answers.items() if host and name != (host, port)
            }

    async def close(self, **options: Any) -> None:
        """Closes the connections. It also closes the resolver, unless the application has supplied its own."""
        await super().close(**options)
        for resolver in filter(None, (self._ordering, self._default_resolver)):
            await resolver.close()

    def _route(self, request: ClientRequest, exchange: Sending) -> Route | None:
        route = Route(exchange.client, exchange)
        if request.proxy:
            route.warn_only_guarded("the request goes through a proxy")
            return None
        return route


def _exchange_of(request: ClientRequest) -> Sending | None:
    """Returns None for an unguarded request, which another middleware may send during a guarded one."""
    exchange = sending.get()
    return exchange if isinstance(exchange, Sending) and exchange.request is request else None


def _ordered(opening: Opening, answer: Answer, is_fresh: bool) -> Answer:
    entries = {host_name("", entry["host"], entry["port"]): entry for entry in answer}
    return [entries[name] for name in opening.order(list(entries), is_fresh=is_fresh)]
