"""The handle of a service whose calls wait for their permits."""

import inspect
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any

from ..base import alarms, loops
from ..base.wire import JOB_WAIT_US
from ..call import holding
from ..call.attempt import WaitingClient
from ..outcome.classifier import Classifier, Classify
from ..permit import Permit, enclosing
from ..pool.pool import Account
from ..service import Function, Service
from .waiter import Waiter, arrive, microseconds


def checked_wait(wait: float) -> float:
    """Returns the option `wait`, or raises if it is invalid."""
    if isinstance(wait, bool) or not isinstance(wait, int | float):
        raise TypeError(f"the wait must be a number of seconds, not {wait!r}")
    if not wait >= 0:
        raise ValueError(f"the wait must be at least 0 seconds, not {wait}")
    return min(wait, sys.float_info.max)


class WaitingService(Service):
    """Replaces the ways to get a permit. All state stays in the plain service, whose calls pay nothing for the option."""

    _client: WaitingClient

    def __init__(self, client: WaitingClient, plain: Service, wait: float) -> None:
        self.path, self._client, self._plain = plain.path, client, plain
        self._wait, self._wait_us = wait, microseconds(wait)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_plain"), name)

    def _use(self, account: Account) -> None:
        self._plain._use(account)

    def acquire(self) -> Permit:
        turn = self._plain._turn
        is_recorded = turn.words[turn.index] != turn.word
        permit = self._begin_call(is_guard=False)
        if is_recorded:
            holding.hold(permit)
        return permit

    async def _acquire_async(self) -> Permit:
        permit = self._acquire_at_once()
        if permit is None:
            alarm = alarms.of_task()
            if alarm is None:
                self._client._warn_once("calls to %s do not wait: the event loop is neither asyncio nor Trio", self.path)
                return await self._acquire_without_wait_async()
            waiter = self._waiter(alarm, is_guard=True)
            with waiter.sleeps() as sleeps:
                for seconds in sleeps:
                    await alarm.sleep(seconds)
            permit = waiter.permit
        permit._was_guard = True
        return permit

    def _acquire(self, is_guard: bool) -> Permit:
        if not loops.may_block():
            message = "synchronous calls to %s do not wait in an event loop; guard an `async def`, or use `acquire_async`"
            self._client._warn_once(message, self.path)
            return self._acquire_without_wait(is_guard)
        if permit := self._acquire_at_once():
            return permit
        alarm = alarms.ThreadAlarm()
        waiter = self._waiter(alarm, is_guard=is_guard)
        with waiter.sleeps() as sleeps:
            for seconds in sleeps:
                alarm.sleep(seconds)
        return waiter.permit

    def _waiter(self, alarm: alarms.Alarm, *, is_guard: bool) -> Waiter:
        return Waiter(self._client, self._plain, self._wait, alarm, is_guard=is_guard)

    def _acquire_without_wait(self, is_guard: bool) -> Permit:
        return self._plain._acquire(is_guard)

    async def _acquire_without_wait_async(self) -> Permit:
        return await self._plain._acquire_async()

    def _acquire_fast(self) -> None:
        """A call must not overtake those that wait."""

    def _acquire_at_once(self) -> Permit | None:
        self._prepare()
        if enclosing()._moment is not None or arrive(self._client, self.path, self._wait_us).calls:
            return None
        return self._plain._acquire_at_once()

    def _run_otherwise(
        self, function: Function, fallback: Function | None, args: Any, kwargs: Any, classifier: Classifier | None = None
    ) -> Any:
        if not inspect.isasyncgenfunction(function):
            return super()._run_otherwise(function, fallback, args, kwargs, classifier)
        generator = function(*args, **kwargs)

        async def start(*_args: Any, **_kwargs: Any) -> Any:
            return generator

        return deferred(lambda: self._run_async(start, fallback, args, kwargs, classifier))

    def _run(self, function: Function, fallback: Function | None, args: Any, kwargs: Any, _classifier: None = None) -> Any:
        return self._run_otherwise(function, fallback, args, kwargs)

    def _with_fallbacks(
        self,
        key: Callable[..., str | int] | None,
        cache: str | None,
        fallback: Function | None,
        classify: Classify | None,
        function: Function,
    ) -> Any:
        if key is None and inspect.isasyncgenfunction(function):
            # It cannot fail by the time it returns.
            return self.guard(function, fallback=fallback, classify=classify)
        return super()._with_fallbacks(key, cache, fallback, classify, function)

    def _spend_retry(self, is_quick: bool) -> bool:
        """The agent paces each attempt of a job."""
        return self._wait_us > JOB_WAIT_US or super()._spend_retry(is_quick)


async def deferred(start: Callable[[], Awaitable[Any]]) -> AsyncGenerator[Any, Any]:
    """Delegates to the generator that `start` returns at the first read, or to a fallback's async iterable."""
    source = await start()
    generator = source if isinstance(source, AsyncGenerator) else (item async for item in source)
    resume: Callable[[Any], Awaitable[Any]] = generator.asend
    sent: Any = None
    while True:
        try:
            item = await resume(sent)
        except StopAsyncIteration:
            return
        try:
            resume, sent = generator.asend, (yield item)
        except GeneratorExit:
            await generator.aclose()
            raise
        except BaseException as error:
            resume, sent = generator.athrow, error
