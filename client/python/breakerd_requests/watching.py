"""Shows a request's exchange when it waits for urllib3's pool, and whether its connection has died while it was idle."""

import ssl
from time import monotonic
from typing import Any

import urllib3

from breakerd.balance.internals import first_difference
from breakerd.base.extending import extend
from breakerd.http.exchange import sending
from breakerd.http.idleness import IDLE

NEEDS = ("_get_conn(timeout)", "_put_conn(conn)", "_make_request(conn, ...)", "block")
# `http.client` raises the first only if no byte of the status line has arrived.
LOST = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)


def watch_pool(pool: object) -> None:
    """Prepares a pool. With other private names than these, all the time and all errors of a request are the service's."""
    if isinstance(pool, urllib3.HTTPConnectionPool) and not hasattr(pool, "_breakerd_is_checked"):
        if not first_difference(pool, *NEEDS):
            extend(pool, _Pool)
        vars(pool)["_breakerd_is_checked"] = True


class _Pool(urllib3.HTTPConnectionPool):
    def _get_conn(self, timeout: float | None = None) -> Any:
        if not (self.block and (exchange := sending.get())):
            return super()._get_conn(timeout)
        exchange.enter_queue()
        connection = super()._get_conn(timeout)
        exchange.leave_queue()
        return connection

    def _make_request(self, conn: Any, *args: Any, **options: Any) -> Any:
        now = monotonic()
        was_idle = getattr(conn, "sock", None) is not None and now - getattr(conn, "_breakerd_idle_since", now) >= IDLE
        try:
            return super()._make_request(conn, *args, **options)
        except OSError as error:
            if was_idle and _is_reset_or_close(error) and (exchange := sending.get()):
                exchange.has_lost_idle_connection = True
            raise

    def _put_conn(self, conn: Any) -> None:
        if conn is not None:
            conn._breakerd_idle_since = monotonic()
        super()._put_conn(conn)


def _is_reset_or_close(error: OSError) -> bool:
    """urllib3 reads on after a reset in a write. TLS then raises a plain `SSLError`, with the code of a system error."""
    return isinstance(error, LOST) or (isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SYSCALL)
