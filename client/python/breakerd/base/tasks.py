"""Starts tasks of asyncio or Trio that have the caller's context, and may outlive the caller."""

import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from contextvars import Context, copy_context
from typing import Any

from . import loops

TURNS_MAX = 250  # httpcore passes about a hundred checkpoints to set up HTTP/2.


class Task:
    """Runs a function that raises nothing, and then `on_end`. `cancel` never keeps the function from starting."""

    def __init__(self, function: Callable[[], Awaitable[None]], on_end: Callable[[], None] = lambda: None) -> None:
        self._inherited = self._final = copy_context()
        self._on_end = on_end
        self.is_done = False
        self._cancel: Callable[[], object]
        self._is_blocked: Callable[[], bool]
        if loops.is_trio():
            trio = sys.modules["trio"]
            scope = trio.CancelScope()
            # A nursery would make the caller wait for a task that is shielded.
            task = trio.lowlevel.spawn_system_task(self._run_in_trio, scope, function)
            self._cancel, self._call_soon = scope.cancel, trio.lowlevel.current_trio_token().run_sync_soon
            self._is_blocked = lambda: getattr(task, "_abort_func", None) is not None
        else:
            loop = sys.modules["asyncio"].get_running_loop()
            task = loop.create_task(self._run(function))
            _running.add(task)
            task.add_done_callback(self._end)
            self._cancel, self._call_soon = task.cancel, loop.call_soon
            self._is_blocked = lambda: (future := getattr(task, "_fut_waiter", None)) is not None and not future.done()

    def cancel(self, turns: int = TURNS_MAX) -> None:
        """Cancels the task once it waits for something, or after this many turns of the event loop.

        At a mere checkpoint, a cancellation makes httpcore leak its connection, or drop data that other HTTP/2 calls need.
        """
        # The event loop may have ended.
        with suppress(RuntimeError):
            if turns < 0 or self._is_blocked():
                self._cancel()
            elif not self.is_done:
                self._call_soon(self.cancel, turns - 1)

    def export_context(self) -> None:
        """Gives the caller the context variables that the finished function has set."""
        _apply(self._final, self._inherited)

    async def _run(self, function: Callable[[], Awaitable[None]]) -> None:
        await function()
        self._final = copy_context()

    async def _run_in_trio(self, scope: Any, function: Callable[[], Awaitable[None]]) -> None:
        _apply(self._inherited, Context())
        with scope:
            await self._run(function)
        self._end(None)

    def _end(self, task: object) -> None:
        _running.discard(task)
        self.is_done = True
        self._on_end()


def after_cancellation() -> AbstractContextManager[object]:
    """Lets a cancelled task wait. In asyncio, another cancellation ends that."""
    return sys.modules["trio"].CancelScope(shield=True) if loops.is_trio() else nullcontext()


def _apply(context: Context, before: Context) -> None:
    for variable, value in context.items():
        if variable not in before or before[variable] is not value:
            variable.set(value)


_running: set[object] = set()  # asyncio refers to its tasks only weakly.
