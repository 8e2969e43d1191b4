"""Server hooks that tell the library how many workers gunicorn has. Import them in `gunicorn.conf.py`.

If that file defines its own `post_fork`, importing this module is enough. If it defines its own `nworkers_changed`, that hook
must call this module's, so that the library follows the signals `TTIN` and `TTOU`.

The master keeps the version of the library that it started with, even when a reload runs its configuration again. If another
version has been installed since, a new worker unloads the inherited version before any hook runs. However, if the program uses
the library in the master, as with `--preload`, the worker keeps the whole inherited version, because objects of two versions
cannot be mixed.

That also happens if the configuration, a logger class or a worker class imports more of the library than these hooks. The
worker logs a warning. Only a restart or `USR2` then upgrades the library, so do not reload an application that needs the new
version.

**Invariant:** a master and its workers can be of any two versions, so they share only this contract, which never changes:

- The worker imports `breakerd.gunicorn` after the fork and before `Worker.init_process`. That import is all the setup it gets.
- `worker.breakerd_processes()` returns the current number of workers.
"""

import functools
import importlib
import mmap
import os
import sys
from collections.abc import Callable
from typing import Any

from .base import versions
from .client import _clients
from .pool import origins, servers

__all__ = ["nworkers_changed", "post_fork"]


def post_fork(server: Any, worker: Any) -> None:
    """Tells the library in a new worker the size of gunicorn's pool. It applies only to sync and threaded workers."""
    _describe(worker, server.pid, _counter(server.num_workers))


def nworkers_changed(_server: object, new_value: int, _old_value: int | None) -> None:
    """Passes the new number of workers to the workers that are already running, as after `TTIN` or `TTOU`."""
    _processes[0] = new_value


def _counter(at_fork: int) -> Callable[[], int]:
    return lambda: _processes[0] or at_fork


def _describe(worker: Any, master: int, processes: Callable[[], int]) -> None:
    is_threaded = servers.is_instance(worker, "gunicorn.workers.gthread", "ThreadWorker")
    if is_threaded or servers.is_instance(worker, "gunicorn.workers.sync", "SyncWorker"):
        pid, threads = os.getpid(), worker.cfg.threads if is_threaded else 1
        kind = servers.REQUESTS_BY_PROCESS if is_threaded else servers.REQUESTS
        servers.register(lambda: servers.Server(master, processes(), threads, kind) if os.getpid() == pid else None)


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


def _extend_worker(worker_class: Any) -> None:
    """Every worker calls `init_process`, whichever hooks the configuration defines."""
    original, this_module = worker_class.init_process, sys.modules[__name__]

    @functools.wraps(original)
    def init_process(worker: Any) -> None:
        # A worker also inherits the wrapper of a version that it has forgotten.
        if sys.modules.get(__name__) is this_module:
            if servers.current() is None:
                _describe(worker, worker.ppid, getattr(worker, "breakerd_processes", _counter(worker.cfg.workers)))
            if servers.current() is not None:
                _track_requests(worker.cfg)
        original(worker)

    worker_class.init_process = init_process
    origins.track()


def _extend_master(arbiter_class: Any, version: versions.PinnedVersion) -> None:
    """Acts before the configuration's `post_fork`, which may import the application."""
    original = arbiter_class.spawn_worker

    @functools.wraps(original)
    def spawn_worker(server: Any) -> Any:
        configured = server.cfg.post_fork

        def after_fork(server: Any, worker: Any) -> None:
            worker.breakerd_processes = _counter(worker.cfg.workers)
            if version.is_outdated():
                _upgrade(worker, version)
            configured(server, worker)

        server.cfg.set("post_fork", after_fork)
        try:
            return original(server)
        finally:
            server.cfg.set("post_fork", configured)

    arbiter_class.spawn_worker = spawn_worker


def _upgrade(worker: Any, version: versions.PinnedVersion) -> None:
    """Moves a new worker to the installed version, or logs why it cannot."""
    location = str(worker.cfg.config)
    configuration = location.removeprefix("python:") if location.startswith("python:") else "__config__"
    if user := _user_in_master(worker, configuration):
        worker.log.warning("breakerd keeps its previous version until gunicorn restarts, because the master has %s", user)
        return
    package = sys.modules["breakerd"]
    try:
        version.replace(__name__)
    except Exception as error:
        # An installation may be in progress, and a worker that fails to boot would end the server.
        worker.log.warning("breakerd keeps its previous version in this worker, because the installed one raises %r", error)
        return
    variables = getattr(sys.modules.get(configuration), "__dict__", {})
    if variables.get("breakerd") is package:
        variables["breakerd"] = sys.modules["breakerd"]


def _user_in_master(worker: Any, configuration: str) -> str | None:
    """Names a part of the program that holds the inherited library, other than by importing these hooks."""
    if worker.app.callable is not None:
        return "preloaded the application"
    for module, variable, origin in versions.references():
        # `import breakerd.gunicorn` binds the package.
        if origin != __name__ and (module, variable) != (configuration, "breakerd"):
            return f"imported it for {module}.{variable}"
    return "created a client" if _clients else None


_processes = memoryview(mmap.mmap(-1, 8)).cast("Q")  # The master shares this memory with its workers.
if "gunicorn.arbiter" in sys.modules:
    _extend_worker(importlib.import_module("gunicorn.workers.base").Worker)
    _extend_master(sys.modules["gunicorn.arbiter"].Arbiter, versions.PinnedVersion())
