"""Lets a short timeout expire only after a server of this process has fallen silent on purpose.

Otherwise a busy machine could make it expire in an earlier step, such as connecting or waiting for the headers.
"""

import asyncio
import selectors
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any
from unittest import mock

from .windows import PATIENCE

TICK = 0.01  # Seconds. The longest step of the event loops' clock.

_silent: set[object] = set()  # The addresses of the callers that get nothing more for now. None stands for all.


def fall_silent(line: Any = None) -> None:
    """Call it with a server's socket after all that precedes the silence is sent, or without one if no server will answer."""
    with suppress(OSError):
        _silent.add(line and line.getpeername())


@contextmanager
def timeouts_await_silence() -> Iterator[Callable[[], float]]:
    """Applies to reads from TCP sockets, and to the timers of asyncio. Yields the clock of those timers.

    That clock advances only while a loop is idle during a silence.
    """
    now, select = time.monotonic(), selectors.DefaultSelector.select
    given_up_at = now + PATIENCE

    def is_silent(line: socket.socket | None = None) -> bool:
        is_intended = None in _silent or line.getsockname() in _silent if line else bool(_silent)
        return is_intended or time.monotonic() > given_up_at

    def select_and_tick(selector: selectors.BaseSelector, timeout: float | None = None) -> Any:
        nonlocal now
        if not timeout:
            return select(selector, timeout)
        was_silent, step = is_silent(), min(timeout, TICK)
        events = select(selector, step)
        if was_silent and not events:
            now += step
        return events

    def patient(read: Callable[..., Any]) -> Callable[..., Any]:
        def read_until_silence(line: socket.socket, *args: Any, **options: Any) -> Any:
            while True:
                may_expire = line.family == socket.AF_UNIX or is_silent(line)
                try:
                    return read(line, *args, **options)
                except TimeoutError:
                    if may_expire:
                        raise

        return read_until_silence

    _silent.clear()
    with (
        mock.patch.multiple(socket.socket, recv=patient(socket.socket.recv), recv_into=patient(socket.socket.recv_into)),
        mock.patch.multiple(ssl.SSLSocket, read=patient(ssl.SSLSocket.read), do_handshake=patient(ssl.SSLSocket.do_handshake)),
        mock.patch.object(selectors.DefaultSelector, "select", select_and_tick),
        mock.patch.object(asyncio.BaseEventLoop, "time", lambda _: now),
    ):
        yield lambda: now
