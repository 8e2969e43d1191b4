"""Asks the application's server how many workers it has."""

from __future__ import annotations

import functools
import importlib
import os
import sys
import threading
from collections.abc import Callable
from typing import Any, NamedTuple

from . import forks


class Server(NamedTuple):
    """The server of which this process is a worker."""

    master: int  # A process id.
    processes: int
    threads: int  # Of each process.


def current() -> Server | None:
    """Returns the server, unless it is unknown or its workers are event loops."""
    return _describe()


def register(describe: Callable[[], Server | None]) -> None:
    """Sets the function that describes the server. Children inherit it."""
    global _describe
    _describe = describe


def is_instance(value: object, module: str, name: str) -> bool:
    """Like `isinstance`, for a class that may not be imported."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def anyio_threads() -> float | None:
    """Returns the size of AnyIO's thread pool, which Starlette uses, if this is one of its threads."""
    if "anyio.to_thread" not in sys.modules:
        return None
    if not hasattr(_thread, "limiter"):
        to_thread, from_thread = map(importlib.import_module, ("anyio.to_thread", "anyio.from_thread"))
        try:
            _thread.limiter = from_thread.run_sync(to_thread.current_default_thread_limiter)
        except RuntimeError:
            _thread.limiter = None
    return None if _thread.limiter is None else float(_thread.limiter.total_tokens)


def watch_celery() -> None:
    """Subscribes to the start of a Celery worker, if the application uses Celery."""
    if hasattr(sys.modules.get("celery"), "Celery"):
        importlib.import_module("celery.signals").worker_init.connect(_on_celery_worker)


def _on_celery_worker(sender: Any, **_: object) -> None:
    # The pool does not exist yet.
    register(functools.partial(_celery, sender, os.getpid()))


def _celery(worker: Any, master: int) -> Server | None:
    pool = getattr(worker, "pool", None)
    if pool is None:
        return None
    if is_instance(pool, "celery.concurrency.prefork", "TaskPool"):
        return Server(master, worker.max_concurrency or pool.limit, 1) if os.getppid() == master else None
    return Server(master, 1, (pool.is_green and worker.max_concurrency) or pool.limit or 1)


def _uwsgi() -> Server | None:
    uwsgi: Any = forks.uwsgi()
    worker = getattr(uwsgi, "worker_id", int)()
    if not worker or any(loop in uwsgi.opt for loop in ("async", "asyncio", "gevent")):
        return None
    # Without a master, the first worker forks the others.
    return Server(uwsgi.masterpid() or (os.getpid() if worker == 1 else os.getppid()), uwsgi.numproc, uwsgi.cores)


_describe: Callable[[], Server | None] = _uwsgi
_thread = threading.local()
forks.in_child(lambda: vars(_thread).update(limiter=None))
watch_celery()
