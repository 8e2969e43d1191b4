"""Tells a fallback what the guards inside its call have seen, which the call's result may not show."""

import functools
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from time import monotonic
from typing import Any

from ..base.names import SERVICES_MAX
from ..outcome.outcomes import FAILURES, is_negative
from ..outcome.results import CANCELLED, SUCCESS, THROTTLED
from ..permit import Permit, is_related


class InnerCalls:
    """Records the outcomes of the guarded calls inside a function that has a fallback.

    An unsuccessful call is remembered until the next call to the same service begins, such as its retry.
    """

    def __init__(self, path: str, function: Callable[..., Any]) -> None:
        self._path = path
        self._function = function
        self._outcomes: dict[str, int] = {}
        self._has_ended = False
        self.began = monotonic()
        self.has_negative_answer = False  # Whether any service has given an answer such as 404. No later call resets it.
        # The service whose last call was rejected, or has failed in a way that is attributed to it.
        self.outage: str | None = None

    @property
    def has_failed(self) -> bool:
        """Whether a call to the fallback's service, a parent or an instance has failed."""
        return self._outcomes.get(self._path) in FAILURES

    @property
    def have_succeeded(self) -> bool:
        """Whether the calls to all services have succeeded."""
        return not self._outcomes

    def run(self, /, *args: Any, **kwargs: Any) -> Any:
        """Calls the function, and observes its guards."""
        with self:
            return self._function(*args, **kwargs)

    def run_async(self, /, *args: Any, **kwargs: Any) -> Awaitable[Any]:
        """Like `run`, for an async function."""
        return self._await(self._function(*args, **kwargs))

    async def _await(self, answer: Awaitable[Any]) -> Any:
        with self:
            return await answer

    def __enter__(self) -> None:
        # A task inherits the observers of calls that it may outlive.
        self._token = observers.set((self, *(outer for outer in observers.get() if not outer._has_ended)))

    def __exit__(self, *_: object) -> None:
        self._has_ended = True
        # A dropped coroutine is closed in another context.
        with suppress(ValueError):
            observers.reset(self._token)
        del self._token

    def _note(self, path: str, outcome: int | None, kind: str | None, is_outage: bool) -> None:
        if is_negative(outcome, kind):
            self.has_negative_answer = True
        path = self._path if is_related(path, self._path) else path
        if is_outage and self.outage != self._path:
            self.outage = path
        elif outcome is None and (path == self._path or self.outage != self._path):
            self.outage = None
        if outcome is None:
            self._outcomes.pop(path, None)
        elif outcome != CANCELLED if path in self._outcomes else len(self._outcomes) < SERVICES_MAX:
            self._outcomes[path] = outcome


class WithheldCalls(InnerCalls):
    """Observes one attempt of a repeatable call. Fallbacks learn only of the attempt whose result they get."""

    def __init__(self, path: str, permit: Permit, outer: tuple[InnerCalls, ...]) -> None:
        """Starts to observe the attempt that `permit` allows.

        Only the observers in `outer` learn the outcome of that permit. The repeatable call's own fallback observes just the
        guards inside the attempt.
        """
        super().__init__(path, lambda: None)
        self._enclosing = tuple(calls for calls in observers.get() if not calls._has_ended)
        self._notes: dict[tuple[tuple[InnerCalls, ...], str, int | None, str | None, bool], None] | None = {}  # In order.
        self.kind: str | None = None
        self.was_throttled = False
        permit._unless_success = functools.partial(self._withhold, outer, path)

    @property
    def outcome(self) -> int:
        """The attempt's outcome so far. It is a success unless an unsuccessful call to the service is recorded."""
        return self._outcomes.get(self._path, SUCCESS)

    def release(self) -> None:
        """Passes the withheld outcomes to the enclosing fallbacks. Later outcomes are passed on at once."""
        notes, self._notes = self._notes, None
        self._has_ended = not self._enclosing
        for note in tuple(notes or ()):
            _tell(*note)

    def _note(self, path: str, outcome: int | None, kind: str | None, is_outage: bool) -> None:
        self._withhold(self._enclosing, path, outcome, kind, is_outage)

    def _withhold(
        self, enclosing: tuple[InnerCalls, ...], path: str, outcome: int | None, kind: str | None, is_outage: bool
    ) -> None:
        super()._note(path, outcome, kind, is_outage)
        if outcome in FAILURES and is_related(path, self._path):
            self.kind = kind
            self.was_throttled |= outcome == THROTTLED
        note, notes = (enclosing, path, outcome, kind, is_outage), self._notes
        if notes is None:
            _tell(*note)
        elif enclosing and len(notes) < SERVICES_MAX:
            notes[note] = notes.pop(note, None)


def observe(path: str, permit: Permit | None) -> None:
    """Tells the enclosing fallbacks that a call begins, or that it was rejected if `permit` is None."""
    if enclosing := observers.get():
        _tell(enclosing, path, None if permit else CANCELLED, None, permit is None)
        if permit:
            permit._unless_success = functools.partial(_tell, enclosing, path)


def _tell(enclosing: tuple[InnerCalls, ...], path: str, outcome: int | None, kind: str | None, is_outage: bool) -> None:
    for calls in enclosing:
        calls._note(path, outcome, kind, is_outage)


observers: ContextVar[tuple[InnerCalls, ...]] = ContextVar("breakerd_observers", default=())
