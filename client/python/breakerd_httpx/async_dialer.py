"""Opens a connection in asyncio or Trio. Attempts overlap, because a task's deadline is unknown and cannot be split."""

import ipaddress
import socket
import sys
from contextlib import suppress
from typing import Any

import anyio

from breakerd.balance.balancing import Link
from breakerd.balance.dialing import STAGGER, Address, Dial, is_tls_refusal, is_unpatched
from breakerd.base import loops

from .dialer import Dialer, as_in_httpcore


class AsyncDialer(Dialer):
    """Starts the next attempt when the last one has failed or is silent. The first to connect wins."""

    _result: tuple[Any, Link] | Exception
    _failure: anyio.Event

    async def connect(self) -> tuple[Any, Link]:
        """Returns the stream with its link."""
        for backoff in self._backoffs():
            with suppress(*self._errors):
                return await self._dial()
            await self._backend.sleep(backoff)
        return await self._dial()

    async def _dial(self) -> tuple[Any, Link]:
        dial, backends = await self._resolve(), dict[str | None, _Backend]()
        try:
            async with anyio.create_task_group() as tasks:
                while not backends or (dial.has_next() and not tasks.cancel_scope.cancel_called):
                    backend, self._failure = _Backend(self._backend, dial.begin()), anyio.Event()
                    backends[backend.address.name] = backend
                    tasks.start_soon(self._attempt, dial, backend, tasks.cancel_scope)
                    with anyio.move_on_after(dial.patience(STAGGER)):
                        await self._failure.wait()
                    with anyio.move_on_after(dial.extra_patience(sum(each.is_in_handshake for each in backends.values()))):
                        await self._failure.wait()
            if isinstance(self._result, Exception):
                raise self._result
            del backends[self._result[1].address]
            return self._result
        finally:
            dial.abandon()
            # httpcore leaves the socket of a cancelled handshake open.
            for stream in filter(None, (backend.stream for backend in backends.values())):
                with anyio.CancelScope(shield=True):
                    await stream.aclose()

    async def _resolve(self) -> Dial:
        with as_in_httpcore(self._core), anyio.fail_after(self._timeouts.get("connect")):
            answer = _literal(*self._name) or await anyio.getaddrinfo(*self._name, type=socket.SOCK_STREAM)
            return self._dial_for(answer)

    async def _attempt(self, dial: Dial, backend: _Backend, race: anyio.CancelScope) -> None:
        """Stores an error instead of raising it, because the task group would wrap it."""
        try:
            stream = await self._connect_through(backend, dial.time_left())
        except Exception as error:
            if race.cancel_called:
                return
            self._result = error
            if is_of_address := isinstance(error, self._errors):
                dial.fail(backend.address, error)
            if not is_of_address or is_tls_refusal(error):
                race.cancel()
            backend.is_in_handshake = False
            self._failure.set()
        else:
            if not race.cancel_called:
                self._result = (stream, dial.succeed(backend.address))
                race.cancel()

    def _has_default_backend(self) -> bool:
        core, trio = self._core, sys.modules.get("trio")
        kind = core.TrioBackend if loops.is_trio() else core.AnyIOBackend
        return (
            (self._is_auto_backend or type(self._backend) is kind)
            and is_unpatched(kind.connect_tcp, core.__name__)
            and is_unpatched(trio.open_tcp_stream if trio and loops.is_trio() else anyio.connect_tcp, "anyio", "trio")
        )


class _Backend:
    def __init__(self, default: Any, address: Address) -> None:
        self._default, self.address = default, address
        self.stream: Any = None
        self.is_in_handshake = False

    async def connect_tcp(self, **options: Any) -> Any:
        self.stream = await self._default.connect_tcp(**{**options, "host": self.address.sockaddr[0]})
        self.is_in_handshake = True
        return self.stream


def _literal(host: str, port: int) -> list[Any]:
    """Returns the answer for an IP address, which must not wait for a resolver's thread."""
    try:
        version = ipaddress.ip_address(host).version
    except ValueError:
        return []
    return [(socket.AF_INET if version == 4 else socket.AF_INET6, socket.SOCK_STREAM, 0, "", (host, port))]
