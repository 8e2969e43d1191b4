"""Detects forks, including those made in C without Python's hooks, as uWSGI makes them.

A child must not use its parent's connection, threads or locks. The kernel clears `unforked` in every child, so a call
detects a fork by reading one byte.

Only Python's hooks renew the GIL. Without them, it may still list a thread of the parent as waiting, and then deadlocks as
soon as two threads compete for it. So such a child starts no thread if the library had one in the parent.

A `pthread_atfork` handler could pause that thread, but would need the GIL. It would deadlock any parent that holds the GIL
while it waits for a native thread to start a program.
"""

import os
import sys
import threading
from collections.abc import Callable

from . import system


class _ProcessIdFlag:
    """Replaces the byte where the kernel cannot clear it, at the cost of a system call for each read."""

    def __getitem__(self, _index: int) -> int:
        return self._process == os.getpid()

    def __setitem__(self, _index: int, value: int) -> None:
        self._process = value and os.getpid()


def in_child(reset: Callable[[], None]) -> None:
    """Registers a function that runs in a child before the library does anything else there."""
    _resets.append(reset)


def check() -> None:
    """Resets the library if this process is a new child."""
    if unforked[0]:
        return
    # An inherited lock may be held. This one is reentrant, because a reset can run a permit's finalizer.
    lock, pending = _children.setdefault(os.getpid(), (threading.RLock(), _resets[:]))
    with lock:
        while pending and not unforked[0]:
            pending.pop(0)()
        unforked[0] = 1
        _children.clear()


def start_thread(run: Callable[[], None], name: str) -> bool:
    """Starts a background thread. Returns False at exit, at the limit of threads, and where it could deadlock."""
    global _threaded_process
    if _is_uwsgi_master() or _threaded_process not in (None, os.getpid()):
        return False
    _threaded_process = os.getpid()
    try:
        threading.Thread(target=run, name=name, daemon=True).start()
    except RuntimeError:
        return False
    return True


def uwsgi() -> object:
    """Returns the module of uWSGI, or None in any other program."""
    return sys.modules.get("uwsgi") or sys.modules.get("pyuwsgi")


def _is_uwsgi_master() -> bool:
    """That process forks at any time without the GIL. If a thread holds the GIL just then, the worker deadlocks."""
    return uwsgi() is not None and not any(getattr(uwsgi(), role, int)() for role in ("worker_id", "mule_id"))


def _after_python_fork() -> None:
    global _threaded_process
    _threaded_process = None
    # An emulator may accept the advice and ignore it.
    unforked[0] = 0
    check()


unforked = system.memory_wiped_by_forks() or _ProcessIdFlag()
unforked[0] = 1
_threaded_process: int | None = None  # The process whose background threads have used this GIL.
_resets: list[Callable[[], None]] = []
_children: dict[int, tuple[threading.RLock, list[Callable[[], None]]]] = {}
system.after_fork(_after_python_fork)
