"""Opens urllib3's connections to chosen addresses. urllib3 still makes the TLS handshake, with the name."""

import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import urllib3
from urllib3 import exceptions
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.util import connection as sockets

from breakerd.balance.balancing import Link, routing
from breakerd.balance.dialing import Address, Dial, Limits, is_unpatched
from breakerd.balance.internals import first_difference


def missing_for_dialer() -> str | None:
    """Returns a private name that differs in this urllib3."""
    needs = ("connect()", "_new_conn()", "_dns_host", "is_closed", "sock", "source_address", "socket_options")
    functions = ("exceptions.NameResolutionError(host, conn, reason)", "util.connection.allowed_gai_family()")
    return first_difference(HTTPConnection("localhost"), *needs) or first_difference(
        urllib3, *functions, "util.connection.create_connection", "connection.HTTPSConnection.connect()"
    )


def has_default_dialer(pool: Any, connection: Any) -> bool:
    """Returns whether the program has left the opening of connections to urllib3."""
    kind: Any = getattr(connection, "_breakerd_base", type(connection))
    return (
        (pool._breakerd_base in (urllib3.HTTPConnectionPool, urllib3.HTTPSConnectionPool) or _is_botocores(pool._breakerd_base))
        and (kind in (HTTPConnection, HTTPSConnection) or _is_botocores(kind))
        and vars(connection).keys().isdisjoint(("connect", "_new_conn"))
        and all(is_unpatched(step, "urllib3") for step in (kind.connect, kind._new_conn, sockets.create_connection))
    )


def _is_botocores(kind: type) -> bool:
    """Its pools and connections only add the wait for `100 Continue`."""
    names = ("AWSHTTPConnection", "AWSHTTPSConnection", "AWSHTTPConnectionPool", "AWSHTTPSConnectionPool")
    return any(kind is getattr(sys.modules.get("botocore.awsrequest"), name, None) for name in names)


class Dialer(HTTPConnection):
    """A connection that chooses its address, unless its pool has already given it a link."""

    timeout: float | None
    _breakerd_link: Link | None
    _breakerd_attempt: tuple[Address, Limits] | None = None

    def connect(self) -> None:
        route = routing.get()
        if route is None or self._breakerd_link:
            super().connect()
            return
        with self._as_in_urllib3():
            answer = socket.getaddrinfo(self._dns_host.strip("[]"), self.port, sockets.allowed_gai_family(), socket.SOCK_STREAM)
            dial = Dial(route, route.upstream(self.host, self.port), answer, self.timeout)
        dial.take_test()
        _, self._breakerd_link = dial.run(self._connect_to, (OSError, exceptions.NewConnectionError, exceptions.TimeoutError))
        self.sock.settimeout(self.timeout)
        route.use(self._breakerd_link)

    def _connect_to(self, address: Address, limits: Limits) -> None:
        self._breakerd_attempt = (address, limits)
        try:
            super().connect()
        except BaseException:
            # `close` would also discard the request that is about to be written.
            if self.sock:
                self.sock.close()
                self.sock = None
            raise
        finally:
            self._breakerd_attempt = None

    def _new_conn(self) -> socket.socket:
        if self._breakerd_attempt is None:
            return super()._new_conn()
        address, limits = self._breakerd_attempt
        with self._as_in_urllib3():
            line = address.connect(limits.tcp, self.source_address, self.socket_options)
        line.settimeout(limits.tls)
        sys.audit("http.client.connect", self, self.host, self.port)
        return line

    @contextmanager
    def _as_in_urllib3(self) -> Iterator[None]:
        try:
            yield
        except UnicodeError:
            raise exceptions.LocationParseError(f"'{self._dns_host}', label empty or too long") from None
        except socket.gaierror as error:
            raise exceptions.NameResolutionError(self.host, self, error) from error
        except TimeoutError as error:
            message = f"Connection to {self.host} timed out. (connect timeout={self.timeout})"
            raise exceptions.ConnectTimeoutError(self, message) from error
        except OSError as error:
            raise exceptions.NewConnectionError(self, f"Failed to establish a new connection: {error}") from error
