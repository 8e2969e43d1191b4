"""Lets a thread, greenlet or task sleep until a time has passed, or any thread wakes it."""

import math
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from . import loops
from .deadlines import current_deadline


class Alarm(ABC):
    """Belongs to one caller."""

    @abstractmethod
    def ring(self) -> None:
        """Ends the present or the next sleep."""

    def is_orphaned(self) -> bool:
        """Returns whether the caller will never run again."""
        return False

    def time_left(self) -> float:
        """Returns the seconds until the caller's own deadline, if that is visible."""
        deadline = current_deadline.get()
        return deadline.left() if deadline else math.inf

    @contextmanager
    def _within_deadline(self, seconds: float) -> Iterator[float]:
        deadline = current_deadline.get()
        yield deadline.begin_sleep(seconds, self.ring) if deadline else seconds
        if deadline:
            deadline.check()


class ThreadAlarm(Alarm):
    """Uses a plain lock, which an exception from a signal handler cannot leave inconsistent."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def ring(self) -> None:
        with suppress(RuntimeError):
            self._lock.release()

    def sleep(self, seconds: float) -> None:
        with self._within_deadline(seconds) as limit:
            self._lock.acquire(timeout=limit)


class AsyncioAlarm(Alarm):
    def __init__(self) -> None:
        asyncio = sys.modules["asyncio"]
        self._loop, self._event = asyncio.get_running_loop(), asyncio.Event()

    def ring(self) -> None:
        # The loop may have been closed.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._event.set)

    def is_orphaned(self) -> bool:
        return bool(self._loop.is_closed())

    async def sleep(self, seconds: float) -> None:
        with self._within_deadline(seconds) as limit:
            timer = self._loop.call_later(limit, self._event.set)
            try:
                await self._event.wait()
            finally:
                timer.cancel()
        self._event.clear()


class TrioAlarm(Alarm):
    def __init__(self) -> None:
        self._trio = sys.modules["trio"]
        self._token, self._event = self._trio.lowlevel.current_trio_token(), self._trio.Event()

    def ring(self) -> None:
        with suppress(RuntimeError):
            self._token.run_sync_soon(lambda: self._event.set())

    def time_left(self) -> float:
        return max(float(self._trio.current_effective_deadline() - self._trio.current_time()), 0.0)

    async def sleep(self, seconds: float) -> None:
        with self._trio.move_on_after(seconds):
            await self._event.wait()
        self._event = self._trio.Event()
        await self._trio.lowlevel.checkpoint_if_cancelled()


def of_task() -> AsyncioAlarm | TrioAlarm | None:
    """Returns an alarm for the running task, unless its event loop is unknown."""
    return TrioAlarm() if loops.is_trio() else AsyncioAlarm() if loops.asyncio_loop() else None
