"""Runs the attempts of an async repeatable call. Each has its own task, so that the caller never waits for the loser."""

import functools
import math
from time import monotonic
from typing import Any

from ..base import alarms, loops
from ..base.tasks import Task, after_cancellation
from ..wait.waiter import SLEEP_MAX
from .contender import Contender
from .repetition import Repetition


async def race(call: Repetition) -> Any:
    """Completes a call whose first attempt has yet to run. An unknown event loop gets only that one."""
    if alarm := alarms.of_task():
        return await _Race(call, alarm).run()
    await call.first.run_async()
    call.settle(call.first)
    return call.first.result()


class _Race:
    def __init__(self, call: Repetition, alarm: alarms.AsyncioAlarm | alarms.TrioAlarm) -> None:
        self._call, self._alarm = call, alarm
        self._tasks: dict[Contender, Task] = {}
        self._is_over = False
        self._kept: object = None

    async def run(self) -> Any:
        first = self._call.first
        self._start(first)
        try:
            winner = await self._winner()
        except GeneratorExit:
            # The event loop may be gone.
            self._is_over = True
            for task in self._tasks.values():
                task.cancel()
            raise
        except BaseException:
            self._end(None)
            # As without the option, the function cleans up before its caller does.
            with after_cancellation():
                while not self._tasks[first].is_done:
                    await self._sleep(math.inf)
            raise
        self._tasks[winner].export_context()
        self._end(winner)
        return winner.result()

    async def _winner(self) -> Contender:
        call, first, late_after = self._call, self._call.first, self._call.late_after
        # The first attempt must start first, however busy the process is.
        await self._sleep(late_after - call.elapsed())
        while first.scope.is_running:
            call.withdraw_if_unsent()
            if call.second and _ends_call(call.second):
                return call.second
            if call.second is None and call.elapsed() >= late_after:
                self._start_second()
                while late_after <= call.elapsed():
                    late_after *= 2
            await self._sleep(math.inf if call.second else late_after - call.elapsed())
        call.withdraw_if_unsent()
        if not first.has_failed():
            return first
        if call.second is None:
            self._start_second()
        while call.second and call.second.scope.is_running and monotonic() < call.deadline:
            await self._sleep(call.deadline - monotonic())
        return call.second if call.second and _ends_call(call.second) else first

    async def _sleep(self, seconds: float) -> None:
        await self._alarm.sleep(min(max(seconds, 0), SLEEP_MAX))

    def _start_second(self) -> None:
        if self._alarm.time_left() and (second := self._call.begin_second()):
            self._start(second)

    def _start(self, attempt: Contender) -> None:
        self._tasks[attempt] = Task(functools.partial(self._run_attempt, attempt), self._alarm.ring)

    async def _run_attempt(self, attempt: Contender) -> None:
        await attempt.run_async()
        if self._is_over:
            self._discard(attempt)

    def _discard(self, attempt: Contender) -> None:
        """Uses a new task, because the attempt's cancellation would interrupt the closing, and leak a connection."""
        if loops.is_running():
            Task(functools.partial(attempt.discard_async, self._kept))

    def _end(self, winner: Contender | None) -> None:
        """Cancels or discards the other attempts. If the caller gives up, the one that it has waited for is abandoned."""
        call = self._call
        call.withdraw_if_unsent()
        call.settle(winner)
        self._is_over, self._kept = True, winner and winner.value
        if winner and winner is call.second:
            call.first.lose(winner.began if winner.has_succeeded() else 0)
        elif call.second and not call.first.has_failed():
            call.second.lose()
        for attempt, task in self._tasks.items():
            if attempt.scope.is_running and attempt is call.first and winner is None:
                task.cancel(turns=0)
            elif attempt.scope.is_running:
                task.cancel()
            elif attempt is not winner:
                self._discard(attempt)


def _ends_call(second: Contender) -> bool:
    return second.has_succeeded() or isinstance(second.error, KeyboardInterrupt | SystemExit)
