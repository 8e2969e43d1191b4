"""Server hooks that tell the library how many workers gunicorn has. Import them in `gunicorn.conf.py`.

If that file has its own hooks with these names, call these from them.
"""

from __future__ import annotations

import mmap
import os
from typing import Any

from . import servers

__all__ = ["nworkers_changed", "post_fork"]


def post_fork(server: Any, worker: Any) -> None:
    """Describes the pool to a new worker, unless that is an event loop."""
    is_threaded = servers.is_instance(worker, "gunicorn.workers.gthread", "ThreadWorker")
    if is_threaded or servers.is_instance(worker, "gunicorn.workers.sync", "SyncWorker"):
        pid, threads = os.getpid(), worker.cfg.threads if is_threaded else 1
        servers.register(
            lambda: servers.Server(server.pid, _processes[0] or server.num_workers, threads) if os.getpid() == pid else None
        )


def nworkers_changed(_server: object, new_value: int, _old_value: int | None) -> None:
    """Passes the number of workers to those that already run, as after `TTIN` or `TTOU`."""
    _processes[0] = new_value


_processes = memoryview(mmap.mmap(-1, 8)).cast("Q")  # The master shares this memory with its workers.
