"""Runs one attempt of a repeatable call, and keeps its result until the call returns or discards it."""

from collections.abc import Callable
from contextlib import suppress
from time import monotonic_ns
from typing import Any

from ..call import inner
from ..call.attempt_scope import OVERTAKEN, UNNEEDED, AttemptScope, attempt_scope
from ..fallback import resolved
from ..outcome.causes import attribute, leaves, rejection_in
from ..outcome.outcomes import is_callers_deadline, is_unserved
from ..outcome.responses import is_response
from ..outcome.results import CANCELLED, FAILURE, SUCCESS, TIMEOUT
from ..outcome.retry_after import has_retry_after
from ..permit import Permit
from ..pool.progress import Binding

Work = Callable[[Permit], Any]  # Makes an attempt and reports it. An async one returns an awaitable.


class NoRoomError(Exception):
    """A second attempt was not sent, because another call has taken the last free connection."""


class Contender:
    """An attempt that has its permit. `outer` are the fallbacks around the whole call."""

    def __init__(self, path: str, permit: Permit, work: Work, outer: tuple[inner.InnerCalls, ...]) -> None:
        self.permit, self.work = permit, work
        self.scope, self.calls = AttemptScope(), inner.WithheldCalls(path, permit, outer)
        self.began = self._ended = monotonic_ns()
        self.value: Any = None
        self.error: BaseException | None = None

    @property
    def seconds(self) -> float:
        """The duration of an attempt that has ended."""
        return (self._ended - self.began) / 1e9

    def run(self) -> None:
        """Makes the attempt."""
        with Binding(attempt_scope, self.scope), Binding(inner.observers, (self.calls,)):
            try:
                self.value = self.work(self.permit)
            except BaseException as error:
                self.error = error
        self.scope.is_running, self._ended = False, monotonic_ns()

    async def run_async(self) -> None:
        """Like `run`, for async work."""
        with Binding(attempt_scope, self.scope), Binding(inner.observers, (self.calls,)):
            try:
                self.value = await resolved(self.work(self.permit))
            except BaseException as error:
                self.error = error
        self.scope.is_running, self._ended = False, monotonic_ns()

    def continue_with(self, work: Work) -> None:
        """Reopens an attempt whose function has only returned a coroutine."""
        self.work, self.value, self.began, self.scope.is_running = work, None, monotonic_ns(), True

    def has_succeeded(self) -> bool:
        """Returns whether it has ended with a success, which `classify` may also see in an exception."""
        is_answer = self.error is None or self.permit._moment is None
        return not self.scope.is_running and is_answer and self.calls.outcome == SUCCESS

    def has_failed(self) -> bool:
        """Returns whether it has ended in a way that another attempt may repair."""
        if self.scope.is_running or self.scope.has_retry_after or self.calls.was_throttled:
            return False
        if self.error is None:
            return self.calls.outcome in (FAILURE, TIMEOUT) and not has_retry_after(self.value)
        return is_unserved(self.error) and not (rejection_in(self.error) or has_retry_after(self.error))

    def is_interrupted(self) -> bool:
        """Returns whether its exception is meant for the caller, whichever attempt it has hit."""
        return self.error is not None and (not isinstance(self.error, Exception) or is_callers_deadline(self.error, 0))

    def lose(self, overtaken_since: int = 0) -> None:
        """Reports it as cancelled at once, because it may ignore its cancellation."""
        self.scope.lose(overtaken_since)
        self.permit._end(CANCELLED, OVERTAKEN if overtaken_since else UNNEEDED)

    def result(self) -> Any:
        """Returns or raises what the attempt did."""
        self.calls.release()
        if self.error is None:
            return self.value
        context = self.error.__context__
        try:
            raise self.error
        finally:
            # Inside the caller's `except` block, raising replaces the context.
            self.error.__context__ = context or self.error.__context__
            self.error = None

    def discard(self, kept: object) -> None:
        """Closes its response, unless the caller gets the same object."""
        for resource in self._take_resources(kept):
            with suppress(Exception):
                resource.close()

    async def discard_async(self, kept: object) -> None:
        """Like `discard`, in a task. A response of httpx has both methods, and only one works."""
        for resource in self._take_resources(kept):
            for method in ("aclose", "close"):
                with suppress(Exception):
                    await resolved(getattr(resource, method)())
                    break

    def _take_resources(self, kept: object) -> list[Any]:
        value, error, self.value, self.error = self.value, self.error, None, None
        if error is None:
            return [] if value is kept else [value]
        return [each for cause in leaves(error) for each in (cause, attribute(cause, "response")) if is_response(each)]
