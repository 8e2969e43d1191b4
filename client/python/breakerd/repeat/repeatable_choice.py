"""A choice with the option `repeatable`, whose second attempt goes to another instance."""

import functools
import inspect
import math
from typing import Any, cast

from ..cache.sharing import CacheScope
from ..call.answers import Unstarted, awaited, followed
from ..choose.choice import Choice, value_of
from ..choose.instances import Instance, InstanceCall
from ..choose.picker import draws_spread
from ..fallback import Fallbacks, falling_back, resolved
from ..outcome.classifier import Classifier, Classify
from ..permit import Permit
from ..rejected import Rejected
from ..service import Function
from .contender import Contender
from .race import race
from .repetition import Place, RepeatingClient, Repetition


class RepeatableChoice(Choice):
    """Its guards get the first permit, and pass it to a function that makes both attempts. So fallbacks see one call."""

    def run(self, function: Function, fallback: Function | None, on_failure: bool, classify: Classify | None) -> Any:
        if inspect.isasyncgenfunction(function):
            return super().run(function, fallback, on_failure, classify)
        self._function, self._classify = function, classify
        self._is_async = is_async = self._runner(function, classify) == self._run_async
        guard: Function = self._guard_async if is_async else self._guard
        repeat: Function = self._repeat_async if is_async else self._repeat
        if not on_failure or fallback is None:
            return guard(repeat, fallback, (), {}, None)
        fallbacks = Fallbacks(self._client, self.path, guard, repeat, None, CacheScope("", repeat, ()), fallback, classify)
        return value_of(fallbacks) if is_async else fallbacks.call().value

    def _guard(self, repeat: Function, fallback: Function | None, _args: Any, _kwargs: Any, verdict: Classifier | None) -> Any:
        try:
            permit = self.acquire_for_guard()
        except Rejected as rejected:
            if fallback is None:
                raise
            with falling_back(self._client, self.path, rejected):
                return fallback()
        call = self._repetition()
        try:
            return repeat(call, permit)
        finally:
            _copy_verdict(call, verdict)

    async def _guard_async(
        self, repeat: Function, fallback: Function | None, _args: Any, _kwargs: Any, verdict: Classifier | None
    ) -> Any:
        try:
            permit = await self.acquire_for_async_guard()
        except Rejected as rejected:
            if fallback is None:
                raise
            with falling_back(self._client, self.path, rejected):
                return await resolved(fallback())
        call = self._repetition()
        try:
            return await repeat(call, permit)
        finally:
            _copy_verdict(call, verdict)

    def _repetition(self) -> Repetition:
        call = Repetition(cast(RepeatingClient, self._client), self.path, self._elsewhere)
        if self._picker.is_trial(self._instance):
            # Otherwise a repaired instance that is slower than its backup could not recover.
            call.late_after = math.inf
        return call

    def _repeat(self, call: Repetition, permit: Permit) -> Any:
        first = call.begin(permit, functools.partial(self._call, self._instance))
        first.run()
        return _continue(call, Unstarted(first.value)) if inspect.iscoroutine(first.value) else call.finish()

    async def _repeat_async(self, call: Repetition, permit: Permit) -> Any:
        call.begin(permit, functools.partial(self._call, self._instance))
        return await race(call)

    def _elsewhere(self, _first: Contender) -> Place | None:
        def is_eligible(other: Instance) -> bool:
            is_usable = other.name != self._instance.name and not self._picker.standing(other).is_failing
            return is_usable and not self._target_of(other)._is_open()

        self._refresh()
        instance = None if draws_spread(self._picker.weights) else self._picker.pick(is_eligible)
        return None if instance is None else (self._target_of(instance), functools.partial(self._call_second, instance))

    def _call_second(self, instance: Instance, permit: Permit) -> Any:
        permit._observer = InstanceCall(self._siblings, instance, self._subscription)
        return self._call(instance, permit)

    def _call(self, instance: Instance, permit: Permit) -> Any:
        if self._classify:
            permit._classifier = Classifier(self._classify)
        permit._enclose()
        try:
            answer = self._function(instance.given)
        except BaseException as error:
            if self._is_async:
                # The arguments do not match, so no call was made.
                permit.cancel()
            permit._fail(error)
            raise
        finally:
            permit._leave()
        return awaited(answer, permit) if self._is_async else followed(answer, permit)


async def _continue(call: Repetition, unstarted: Unstarted) -> Any:
    """Completes a call whose plain function has returned a coroutine."""
    coroutine, unstarted.coroutine = unstarted.coroutine, None
    call.first.continue_with(lambda _: coroutine)
    return await race(call)


def _copy_verdict(call: Repetition, verdict: Classifier | None) -> None:
    """Tells the fallbacks what `classify` has made of the caller's result."""
    if verdict and call.winner:
        verdict.outcome = call.winner.permit._classifier.outcome
