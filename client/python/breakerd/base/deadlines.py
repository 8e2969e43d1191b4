"""Lets an adapter end a call's wait for its permit, if the call has its own deadline and cancellation."""

import math
from collections.abc import Callable
from contextvars import ContextVar
from time import monotonic


class DeadlineError(Exception):
    """The call has expired or was cancelled before it was sent."""


class Deadline:
    """Limits the sleeps of a thread or an asyncio task while it is `current_deadline`."""

    def __init__(self, timeout: float | None) -> None:
        self.on_wait: Callable[[], None] | None = None  # Runs before the first sleep.
        self._until = math.inf if timeout is None else monotonic() + timeout
        self._is_cancelled = False
        self._ring: Callable[[], None] | None = None

    def left(self) -> float:
        """Returns the remaining seconds."""
        return max(self._until - monotonic(), 0.0)

    def check(self) -> None:
        """Raises `DeadlineError` if the call may no longer be sent."""
        if self._is_cancelled or not self.left():
            raise DeadlineError

    def cancel(self) -> None:
        """Ends the present or the next sleep, from any thread."""
        self._is_cancelled = True
        if self._ring:
            self._ring()

    def begin_sleep(self, seconds: float, ring: Callable[[], None]) -> float:
        """Returns how long the sleep may last."""
        self._ring = ring
        on_wait, self.on_wait = self.on_wait, None
        if on_wait:
            on_wait()
        return 0 if self._is_cancelled else min(seconds, self.left())


current_deadline: ContextVar[Deadline | None] = ContextVar("breakerd_deadline", default=None)
