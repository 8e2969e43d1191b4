"""The reporting thread, which sleeps until its next round is due.

Waking a thread costs as much as guarding dozens of calls. So each round says when it needs the next one, and a caller wakes
the thread only if it would sleep for too long. A caller must record its news first: any round that begins later then finds it.
"""

import math
import threading
from contextlib import suppress
from time import monotonic
from typing import Protocol

from ..base import forks
from ..call.page import taken


class Rounds(Protocol):
    """The part of `Session` that the thread runs."""

    is_over: bool

    def run_round(self, delay: float) -> float: ...
    def conclude(self) -> None: ...


class Reporter:
    """That of one connection. Waking it never blocks, so a finalizer may do that."""

    def __init__(self) -> None:
        self.is_running = False
        self._due_at = math.inf  # Of the next round. It is infinite during a round.
        self._requests: list[float] = []  # The times by which callers need a round.
        # Releasing it wakes the thread. An `Event` is not reentrant, and `SimpleQueue.get` can overlook a short timeout.
        self._bell = threading.Lock()
        self._bell.acquire()

    def start(self, rounds: Rounds) -> bool:
        """Starts the thread if needed, and returns whether it runs."""
        self.is_running = self.is_running or forks.start_thread(lambda: self._run(rounds), "breakerd")
        return self.is_running

    def wake(self) -> None:
        """Has a round begin now."""
        self.wake_within(0)

    def wake_within(self, seconds: float) -> None:
        """Has a round begin within this time."""
        due_at = monotonic() + seconds
        if due_at < self._due_at and self.is_running:
            self._requests.append(due_at)
            with suppress(RuntimeError):  # Another caller has released it.
                self._bell.release()

    def wake_soon(self) -> None:
        """Leaves news to the next round, or has one begin shortly if the thread is idle."""
        if monotonic() + INTERVAL_MAX < self._due_at:
            self.wake_within(INTERVAL_MIN)

    def _run(self, rounds: Rounds) -> None:
        due_at = math.inf
        while not rounds.is_over:
            due_at = rounds.run_round(self._sleep(due_at))
        rounds.conclude()

    def _sleep(self, until: float) -> float:
        """Returns how late the thread has woken."""
        until = max(until, monotonic())
        while True:
            self._due_at = until = min((until, *taken(self._requests)))
            if (left := until - monotonic()) <= 0:
                self._due_at = math.inf
                return -left
            self._bell.acquire(timeout=-1 if left == math.inf else left)


# Seconds between rounds with calls. The first is the agent's resolution of ages, and it expects news within the second.
INTERVAL_MIN, INTERVAL_MAX = 0.01, 0.1
