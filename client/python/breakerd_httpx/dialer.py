"""Opens httpcore's connections to chosen addresses.

Each attempt runs httpcore's own code on a copy of the connection, whose network backend knows one address. So TLS and
traces see the name.
"""

import copy
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from breakerd.balance.balancing import Link, Route
from breakerd.balance.dialing import Address, Dial, Limits, is_unpatched
from breakerd.balance.internals import first_difference


def missing_for_dialer(core: Any, connection: object) -> str | None:
    """Returns a private name that differs in this httpcore."""
    connect_tcp = "SyncBackend.connect_tcp(host, port, timeout, local_address, socket_options)"
    return first_difference(connection, "_connect(request)", "_network_backend", "_retries", "_uds") or first_difference(
        core, connect_tcp, "_backends.sync.SyncStream(sock)", "_backends.auto.AutoBackend"
    )


class Dialer:
    """Opens one connection."""

    def __init__(self, connection: Any, request: Any, route: Route) -> None:
        usage = connection._usage
        self._connection, self._request, self._route = connection, request, route
        self._core, self._backend = usage.core, connection._network_backend
        self._is_auto_backend = type(self._backend) is self._core._backends.auto.AutoBackend
        self._name: tuple[str, int] = (usage.host, usage.port)
        self._timeouts = request.extensions.get("timeout", {})
        self._errors = (self._core.ConnectError, self._core.ConnectTimeout)

    def may_choose(self) -> bool:
        """Returns whether the program has left the opening of connections to httpcore, and logs it otherwise."""
        core, connection = self._core, self._connection
        is_default = (
            connection._usage.pool._breakerd_base in (core.ConnectionPool, core.AsyncConnectionPool)
            and connection._uds is None
            and all(
                is_unpatched(step, core.__name__) for step in (connection._breakerd_base._connect, self._backend.connect_tcp)
            )
            and self._has_default_backend()
        )
        if not is_default:
            self._route.warn_only_retired("the program has its own pool, network backend, uds or function that connects")
        return is_default

    def _has_default_backend(self) -> bool:
        raise NotImplementedError

    def _dial_for(self, answer: list[Any]) -> Dial:
        dial = Dial(self._route, self._route.upstream(*self._name), answer, self._timeouts.get("connect"))
        dial.take_test(self._connection._usage.reserve)
        return dial

    def _backoffs(self) -> Iterator[float]:
        """Yields httpcore's seconds before each of the transport's `retries`."""
        return (retry and 2**retry / 4 for retry in range(self._connection._retries))

    def _connect_through(self, backend: object, timeout: float | None) -> Any:
        connection, request = copy.copy(self._connection), copy.copy(self._request)
        connection._network_backend, connection._retries = backend, 0
        request.extensions = {**request.extensions, "timeout": {**self._timeouts, "connect": timeout}}
        return self._connection._breakerd_base._connect(connection, request)


class SyncDialer(Dialer):
    """Tries one address after another."""

    def connect(self) -> tuple[Any, Link]:
        """Returns the stream with its link."""
        for backoff in self._backoffs():
            with suppress(*self._errors):
                return self._dial()
            self._backend.sleep(backoff)
        return self._dial()

    def _dial(self) -> tuple[Any, Link]:
        with as_in_httpcore(self._core):
            answer = socket.getaddrinfo(*self._name, 0, socket.SOCK_STREAM)
            dial = self._dial_for(answer)
        return dial.run(self._connect_to, self._errors)

    def _connect_to(self, address: Address, limits: Limits) -> Any:
        return self._connect_through(_Backend(self._core, address, limits.tcp), limits.tls)

    def _has_default_backend(self) -> bool:
        core = self._core
        # httpcore2 has its own since 2.19.
        connect = getattr(core._backends.sync, "create_connection", socket.create_connection)
        return type(self._backend) is core.SyncBackend and is_unpatched(connect, core.__name__, "socket", "gevent", "eventlet")


class _Backend:
    def __init__(self, core: Any, address: Address, timeout: float | None) -> None:
        self._core, self._address, self._timeout = core, address, timeout

    def connect_tcp(self, local_address: str | None, socket_options: Any, **_name_and_timeout: object) -> Any:
        options = (*(socket_options or ()), (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1))
        with as_in_httpcore(self._core):
            line = self._address.connect(self._timeout, local_address and (local_address, 0), options)
        return self._core._backends.sync.SyncStream(line)


@contextmanager
def as_in_httpcore(core: Any) -> Iterator[None]:
    """Wraps the errors of resolving and connecting."""
    try:
        yield
    except OSError as error:
        raise (core.ConnectTimeout if isinstance(error, TimeoutError) else core.ConnectError)(error) from error
