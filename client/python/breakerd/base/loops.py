"""Detects event loops without importing them."""

import sys
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop


def asyncio_loop() -> AbstractEventLoop | None:
    """Returns the loop that runs in this thread."""
    running = getattr(sys.modules.get("asyncio"), "_get_running_loop", None)
    return running() if running else None


def is_running() -> bool:
    """Returns whether asyncio or Trio runs in this thread."""
    return is_trio() or asyncio_loop() is not None


def is_trio() -> bool:
    """Returns whether the caller is a task of Trio."""
    if current_task := getattr(sys.modules.get("trio.lowlevel"), "current_task", None):
        with suppress(RuntimeError):
            return bool(current_task())
    return False


def is_green() -> bool:
    """Returns whether gevent or eventlet has patched the sockets."""
    return _is_patched("socket", "socket")


def may_block() -> bool:
    """Returns whether other tasks continue while the caller waits for a lock."""
    return not is_running() and (not is_green() or _is_patched("threading", "thread"))


def _is_patched(gevent_name: str, eventlet_name: str) -> bool:
    gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
    return bool((gevent and gevent.is_module_patched(gevent_name)) or (eventlet and eventlet.is_monkey_patched(eventlet_name)))
