"""Finds the request or task that a call serves, in a server that announces them.

A call belongs to the request of its thread, or of its context. A thread pool passes on neither. Its calls are counted for
a running request that has none yet, because that worker is busy in any case. A call outside all requests is in the
background, and so is one that outlasts all that may have started it.
"""

import itertools
import threading
from collections.abc import Callable
from contextvars import ContextVar
from threading import get_ident

from ..base import forks


class Request:
    """A running request. Its counts need the lock of the pools."""

    __slots__ = ("calls", "counts", "guessed_at", "is_running", "number")

    def __init__(self) -> None:
        self.number = next(numbers)
        self.is_running = True
        self.guessed_at = 0  # Requests with a lower number may have made its calls.
        self.calls: dict[int, Callable[[Request], None]] = {}  # Each with the function that moves it to the background.
        self.counts: dict[object, int] = {}  # Its calls in flight, by pool, service and account.

    def count(self, key: object, change: int) -> int:
        """Adds or removes a call. Returns the change in workers."""
        before = self.counts.pop(key, 0)
        if before + change:
            self.counts[key] = before + change
        return bool(before + change) - bool(before)


def track(is_busy: Callable[[], bool] | None = None) -> None:
    """Notes that the server calls `begin` and `end`. One with a single thread may supply `is_busy` instead of `begin`."""
    global is_tracked, _is_busy
    is_tracked, _is_busy = True, is_busy


def begin(**_: object) -> None:
    """Starts a request in this thread."""
    if (thread := get_ident()) not in _running:
        _context.set(_running.setdefault(thread, Request()))


def end(**_: object) -> None:
    """Ends the request of this thread."""
    with _ending[0]:
        request = _running.pop(get_ident(), None)
        if request is None or (request.calls and _pass_on(request)):
            return
        request.is_running = False
    for detach in tuple(request.calls.values()):
        detach(request)


def current() -> Request | None:
    """Returns the request for a new call, or None in the background."""
    if request := _running.get(get_ident()):
        return request
    if _is_busy is not None:
        main = threading.main_thread().ident or 0
        return _running.setdefault(main, Request()) if get_ident() == main or _is_busy() else None
    if (request := _context.get(None)) and request.is_running:
        return request
    if request := max(tuple(_running.values()), key=lambda of: (not of.calls, of.guessed_at > 0, of.number), default=None):
        request.guessed_at = next(numbers)
    return request


def is_in_request() -> bool:
    """Returns whether the running code is known to serve a request."""
    request = _running.get(get_ident()) or _context.get(None)
    return request is not None and request.is_running


def _pass_on(request: Request) -> bool:
    """Lets another request take the place of one whose calls were not its own. Returns whether there is one."""
    for thread, other in _running.copy().items():
        if other.number < request.guessed_at and not other.calls:
            _running[thread], other.is_running = request, False
            return True
    return False


def _reset_in_child() -> None:
    _ending[0] = threading.Lock()
    _running.clear()


is_tracked = False
numbers = itertools.count(1)
# For the call that asks the agent: the number of its request in a shared pool or 0, and the calls around it.
asking: ContextVar[tuple[int, int]] = ContextVar("breakerd_asking", default=(0, 0))
_is_busy: Callable[[], bool] | None = None
_running: dict[int, Request] = {}  # By thread.
_context: ContextVar[Request] = ContextVar("breakerd_request")
_ending = [threading.Lock()]
forks.in_child(_reset_in_child)
