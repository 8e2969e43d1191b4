"""Polls objects from a timer's thread, without keeping them alive."""

import weakref
from collections.abc import Callable
from time import monotonic

from . import forks
from .timer import Timer


class Sweep:
    """Calls methods at an interval, all in one turn of the thread."""

    def __init__(self, interval: float) -> None:
        self._interval = interval
        self._timer = Timer(interval)
        self.reset()

    def reset(self) -> None:
        """Forgets the methods and the thread, which a forked process does not inherit."""
        self._timer.reset()
        self._methods: dict[int, weakref.WeakMethod[Callable[[], bool]]] = {}
        self._due_at = 0.0

    def add(self, method: Callable[[], bool]) -> None:
        """Calls the method until it returns False, or its object is dropped."""
        forks.check()
        reference = weakref.WeakMethod(method)
        self._methods[id(reference)] = reference
        self._schedule()

    def _schedule(self) -> None:
        if self._methods and (now := monotonic()) >= self._due_at:
            self._due_at = now + self._interval
            self._timer.schedule(self._run)

    def _run(self) -> None:
        for key, reference in self._methods.copy().items():
            if not ((method := reference()) and method()):
                del self._methods[key]
        self._schedule()
