"""Determines the pool in which a call runs.

Unless a size is stated or detected, the agent assumes one, and asynchronous code is also limited to 10,000 workers.
"""

import functools
import hashlib
import logging
import os
import re
from contextlib import suppress
from typing import NamedTuple

from ..base import forks, loops
from . import origins, servers

ASSUMED, DEFAULT, SERVER, OPTION = range(4)  # Sources of a size, numbered as in the protocol.


class Size(NamedTuple):
    """Identifies a pool. All fields but the last are those of `PoolReport`."""

    workers: int
    source: int
    group: int = 0  # The number that the processes of a shared pool have in common.
    threads: int = 0  # In a shared pool, the most workers of this process.
    kind: int = servers.UNKNOWN
    part: float = 0  # This process's part of a shared pool, if the number of processes is known.


def explicit(workers: int | None) -> int | None:
    """Returns the option `workers`, or else `BREAKERD_WORKERS`."""
    if workers is None:
        return _parse(os.environ.get("BREAKERD_WORKERS", "").strip())
    return checked("workers", workers)


def checked(option: str, size: int) -> int:
    """Returns a valid size, or raises `ValueError`."""
    if type(size) is not int or not 1 <= size <= WORKERS_MAX:
        raise ValueError(f"{option} must be an integer from 1 to {WORKERS_MAX}, not {size!r}")
    return size


def locate(workers: int | None) -> tuple[Size, origins.Request | None]:
    """Returns the pool of a new call, and its request if the server tells. A background call is outside that server's pool."""
    size = current(workers)
    if size.kind == servers.UNKNOWN or not origins.is_tracked:
        return size, None
    request = origins.current()
    return size if request else _unstated(), request


def current(workers: int | None) -> Size:
    """Returns the pool of the running code. `workers` is the explicit size of the whole application."""
    if server := servers.current():
        return _of_server(server, workers)
    if workers is not None:
        return _stated(workers, _forked_from() if workers > 1 else None)
    threads = servers.anyio_threads()
    return Size(int(min(threads, WORKERS_MAX)), SERVER) if threads else _unstated()


@functools.lru_cache
def _of_server(server: servers.Server, workers: int | None) -> Size:
    size, source = (workers, OPTION) if workers else (min(server.processes * server.threads, WORKERS_MAX), SERVER)
    if server.processes == 1 or size == 1:
        return Size(size, source, kind=server.kind)
    return Size(size, source, _group(server.master), server.threads, server.kind, min(size / server.processes, server.threads))


@functools.lru_cache
def _stated(workers: int, parent: int | None) -> Size:
    return Size(workers, OPTION, _group(parent), workers) if parent else Size(workers, OPTION)


def _unstated() -> Size:
    return EVENT_LOOP if loops.is_running() or loops.is_green() else UNKNOWN


@functools.cache
def _parse(text: str) -> int | None:
    if re.fullmatch("[0-9]{1,20}", text) and 1 <= int(text) <= WORKERS_MAX:
        return int(text)
    if text:
        message = "BREAKERD_WORKERS is ignored: expected an integer from 1 to %d, not %.100r"
        logging.getLogger("breakerd").warning(message, WORKERS_MAX, text)
    return None


@functools.cache
def _forked_from() -> int | None:
    """Returns the parent, if this process is a fork of it without `exec`."""
    return os.getppid() if _stat(STAT_FLAGS) & PF_FORKNOEXEC else None


@functools.cache
def _group(master: int) -> int:
    """Unrelated daemons have the same parent. The address of the stack tells them apart, because only forks share it."""
    namespace = ""
    with suppress(OSError):
        namespace = os.readlink("/proc/self/ns/pid")
    digest = hashlib.sha256(f"{master} {namespace} {_stat(STAT_STACK)}".encode()).digest()
    return int.from_bytes(digest[:8], "little") or 1


def _stat(field: int) -> int:
    """Returns a field of `/proc/self/stat`, or 0. The second field is a name in parentheses, with any characters."""
    with suppress(OSError), open("/proc/self/stat", "rb") as file:
        return int(file.read().rpartition(b")")[2].split()[field - 3])
    return 0


forks.in_child(_forked_from.cache_clear)

WORKERS_MAX = 1_000_000
UNKNOWN, EVENT_LOOP = Size(0, ASSUMED), Size(10_000, DEFAULT)
STAT_FLAGS, STAT_STACK, PF_FORKNOEXEC = 9, 28, 0x40  # See proc_pid_stat(5).
