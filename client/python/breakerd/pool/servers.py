"""Asks the application's server how many workers it has."""

import functools
import importlib
import os
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from ..base import forks, loops
from . import origins

UNKNOWN, REQUESTS, REQUESTS_BY_PROCESS, TASKS = range(4)  # Kinds of pool, numbered as in the protocol.


class Server(NamedTuple):
    """The server of which this process is a worker."""

    master: int  # A process id.
    processes: int
    threads: int  # Of each process.
    kind: int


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
    """Returns the size of AnyIO's thread pool, which Starlette uses, if this is one of its threads.

    AnyIO's public API waits for the event loop, which may itself wait for a lock that the caller holds.
    """
    thread = getattr(sys.modules.get("anyio._core._eventloop"), "threadlocals", None)
    # AnyIO 3 calls it `loop`, and later versions of AnyIO 4 wrap it.
    token = getattr(thread, "current_token", None) or getattr(thread, "loop", None)
    if token is None or hasattr(_thread, "is_forked"):
        return None
    loop = getattr(token, "native_token", token)
    if loop not in _limiters:
        _find_limiter(loop)
    limiter = _limiters[loop]
    return None if limiter is None else float(limiter.total_tokens)


def _find_limiter(loop: Any) -> None:
    """Reads the limiter from the loop's variables. Where that fails, as with Trio, the loop supplies it for later calls."""

    def supply() -> None:
        with suppress(Exception):
            # sniffio recognizes asyncio only in a task. This callback has a context of its own.
            if loops.asyncio_loop() is loop and (sniffio := sys.modules.get("sniffio")):
                sniffio.current_async_library_cvar.set("asyncio")
            _limiters[loop] = sys.modules["anyio.to_thread"].current_default_thread_limiter()

    variables = getattr(sys.modules.get("anyio.lowlevel"), "_run_vars", {}).get(loop, {})
    by_name = {getattr(variable, "_name", variable): value for variable, value in variables.copy().items()}
    if _limiters.setdefault(loop, by_name.get("_default_thread_limiter")) is None:
        # The loop may have been closed.
        with suppress(RuntimeError):
            (getattr(loop, "run_sync_soon", None) or loop.call_soon_threadsafe)(supply)


def watch_celery() -> None:
    """Subscribes to the start of a Celery worker, if the application uses Celery."""
    if hasattr(sys.modules.get("celery"), "Celery"):
        importlib.import_module("celery.signals").worker_init.connect(_on_celery_worker)


def _on_celery_worker(sender: Any, **_: object) -> None:
    # The pool does not exist yet.
    register(functools.partial(_celery, sender, os.getpid()))
    # Green threads share their thread.
    if not loops.is_green():
        signals = importlib.import_module("celery.signals")
        signals.task_prerun.connect(origins.begin)
        signals.task_postrun.connect(origins.end)
        origins.track()


def _celery(worker: Any, master: int) -> Server | None:
    pool = getattr(worker, "pool", None)
    if pool is None:
        return None
    if is_instance(pool, "celery.concurrency.prefork", "TaskPool"):
        return Server(master, worker.max_concurrency or pool.limit, 1, TASKS) if os.getppid() == master else None
    return Server(master, 1, (pool.is_green and worker.max_concurrency) or pool.limit or 1, TASKS)


def _uwsgi() -> Server | None:
    uwsgi: Any = forks.uwsgi()
    worker = getattr(uwsgi, "worker_id", int)()
    if not worker or any(loop in uwsgi.opt for loop in ("async", "asyncio", "gevent")):
        return None
    # Without a master, the first worker forks the others.
    master = uwsgi.masterpid() or (os.getpid() if worker == 1 else os.getppid())
    return Server(master, uwsgi.numproc, uwsgi.cores, REQUESTS if origins.is_tracked else UNKNOWN)


def _watch_uwsgi() -> None:
    """Tracks the requests of workers with one thread. uWSGI announces only their ends."""
    uwsgi: Any = forks.uwsgi()
    if getattr(uwsgi, "cores", 0) != 1:
        return
    earlier = getattr(uwsgi, "after_req_hook", int)

    def after_request() -> None:
        origins.end()
        earlier()

    uwsgi.after_req_hook = after_request
    origins.track(lambda: bool(uwsgi.workers()[uwsgi.worker_id() - 1]["status"] in ("busy", b"busy")))


_describe: Callable[[], Server | None] = _uwsgi
_limiters: weakref.WeakKeyDictionary[object, Any] = weakref.WeakKeyDictionary()  # By event loop.
_thread = threading.local()
forks.in_child(lambda: vars(_thread).update(is_forked=True))
watch_celery()
_watch_uwsgi()
