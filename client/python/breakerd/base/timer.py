"""Runs functions after a delay. Those of a timer share one thread, which exists only while some are waiting."""

import threading
import time
from collections import deque
from collections.abc import Callable
from time import monotonic

from . import forks

STREAM_WAIT = 1.0  # Seconds for which an open stream or a returned object may hold the permit of a recovering service.


class Timer:
    """A queue of functions. All have the same delay, so they are due in order."""

    def __init__(self, delay: float = STREAM_WAIT) -> None:
        self._delay = delay
        self.reset()

    def reset(self) -> None:
        """Forgets the functions and the thread, which a forked process does not inherit."""
        self._waiting: deque[tuple[float, Callable[[], None]]] = deque()
        self._running = threading.Lock()

    def schedule(self, function: Callable[[], None]) -> None:
        """Runs the function after the delay."""
        forks.check()
        self._waiting.append((monotonic() + self._delay, function))
        self._start()

    def _start(self) -> None:
        if self._waiting and self._running.acquire(blocking=False) and not forks.start_thread(self._run, "breakerd-timer"):
            # Without a thread, calls are reported when they end.
            self._waiting.clear()
            self._running.release()

    def _run(self) -> None:
        try:
            while self._waiting:
                due, function = self._waiting.popleft()
                time.sleep(max(due - monotonic(), 0))
                function()
        finally:
            self._running.release()
            self._start()


timer = Timer()
forks.in_child(timer.reset)
