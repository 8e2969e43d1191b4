"""Server hooks that tell the library how many workers gunicorn has. Import them in `gunicorn.conf.py`.

The import is enough if that file has its own `post_fork`. To follow `TTIN` and `TTOU`, its own `nworkers_changed` must
call this one.
"""

from __future__ import annotations

import functools
import importlib
import mmap
import os
import sys
from typing import Any

from .pool import origins, servers

__all__ = ["nworkers_changed", "post_fork"]


def post_fork(server: Any, worker: Any) -> None:
    """Describes the pool to a new worker, unless that is an event loop."""
    _describe(worker, server.pid, server.num_workers)


def nworkers_changed(_server: object, new_value: int, _old_value: int | None) -> None:
    """Passes the number of workers to those that already run, as after `TTIN` or `TTOU`."""
    _processes[0] = new_value


def _describe(worker: Any, master: int, processes: int) -> None:
    is_threaded = servers.is_instance(worker, "gunicorn.workers.gthread", "ThreadWorker")
    if is_threaded or servers.is_instance(worker, "gunicorn.workers.sync", "SyncWorker"):
        pid, threads = os.getpid(), worker.cfg.threads if is_threaded else 1
        kind = servers.REQUESTS_BY_PROCESS if is_threaded else servers.REQUESTS
        servers.register(
            lambda: servers.Server(master, _processes[0] or processes, threads, kind) if os.getpid() == pid else None
        )


def _track_requests(config: Any) -> None:
    before, after = config.pre_request, config.post_request

    def pre_request(worker: Any, request: Any) -> None:
        origins.begin()
        before(worker, request)

    def post_request(worker: Any, request: Any, environ: Any, response: Any) -> None:
        try:
            after(worker, request, environ, response)
        finally:
            origins.end()

    config.set("pre_request", pre_request)
    config.set("post_request", post_request)


def _extend(worker_class: Any) -> None:
    """Every worker calls `init_process`, whichever hooks the configuration defines."""
    original = worker_class.init_process

    @functools.wraps(original)
    def init_process(worker: Any) -> None:
        if servers.current() is None:
            _describe(worker, worker.ppid, worker.cfg.workers)
        if servers.current() is not None:
            _track_requests(worker.cfg)
        original(worker)

    worker_class.init_process = init_process
    origins.track()


_processes = memoryview(mmap.mmap(-1, 8)).cast("Q")  # The master shares this memory with its workers.
if "gunicorn.arbiter" in sys.modules:
    _extend(importlib.import_module("gunicorn.workers.base").Worker)
