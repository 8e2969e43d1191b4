"""Measures how late this process runs, so that the agent does not blame a service for the process's own delays.

A limit on CPU time delays the reporting thread as it delays the calls. An event loop with much work is later still, so the
thread also times a callback in the loop that made the latest calls.
"""

import math
import weakref
from contextlib import suppress
from time import monotonic, process_time
from typing import TYPE_CHECKING

from ..base.loops import asyncio_loop

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop


class LagMeter:
    """That of one connection. Only the reporting thread calls `measure`."""

    def __init__(self) -> None:
        self._loop: weakref.ref[AbstractEventLoop] | None = None
        self._callback: _Callback | None = None
        self._late_at = -math.inf
        # Two readings of the clock and the CPU time. The second is at most `CPU_PERIOD` old.
        self._readings = ((monotonic(), process_time()),) * 2

    def note_caller(self) -> None:
        """Notes the event loop of the calling thread, if it has one."""
        if (loop := asyncio_loop()) is not None:
            with suppress(TypeError):  # The class of another library may lack weak references.
                self._loop = weakref.ref(loop)

    def measure(self, thread_delay: float) -> float:
        """Returns the delay to report in this round, or 0."""
        now = monotonic()
        if not self._uses_cpu(now):
            self._callback = None
            return 0
        delay = max(thread_delay, self._loop_delay(now))
        if delay < DELAY_MIN:
            return 0
        self._late_at = now
        return delay

    def is_measuring(self) -> bool:
        """Whether the process was late recently, so that rounds must be frequent."""
        return monotonic() - self._late_at < CALM

    def _uses_cpu(self, now: float) -> bool:
        """A call that blocks an event loop or gevent's hub makes everything late too, but that is the service's delay."""
        used = process_time()
        if now - self._readings[1][0] >= CPU_PERIOD:
            self._readings = (self._readings[1], (now, used))
        since, used_before = self._readings[0]
        return used - used_before >= CPU_SHARE_MIN * (now - since)

    def _loop_delay(self, now: float) -> float:
        loop, callback = self._loop() if self._loop else None, self._callback
        if loop is None or not loop.is_running():
            self._callback = None
            return 0
        if callback is not None and callback.ran_at is None:
            return callback.interim_delay(now)
        self._callback = None
        with suppress(RuntimeError):  # The loop has just been closed.
            loop.call_soon_threadsafe(queued := _Callback(now))
            self._callback = queued
        return callback.ran_at - callback.queued_at if callback and callback.ran_at else 0


class _Callback:
    def __init__(self, now: float) -> None:
        self.queued_at = now
        self.ran_at: float | None = None
        self._reported = 0.0

    def __call__(self) -> None:
        self.ran_at = monotonic()

    def interim_delay(self, now: float) -> float:
        """Returns the growth of a long wait each time that it has doubled. The calls could be overdue before it ends."""
        growth = now - self.queued_at - self._reported
        if growth < max(self._reported, INTERIM_MIN):
            return 0
        self._reported += growth
        return growth


CPU_SHARE_MIN = 0.03  # Of one core.

# Times in seconds.
DELAY_MIN = 0.02  # A shorter delay is ordinary scheduling.
INTERIM_MIN = 0.25
CALM = 1.0  # The measuring ends after this long without a delay.
CPU_PERIOD = 0.5
