"""One service, and the two ways to guard a call to it."""

from __future__ import annotations

import functools
import inspect
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic_ns
from types import FunctionType
from typing import Any, ParamSpec, Protocol, TypeVar, overload

from .answers import awaited, followed
from .outcomes import of_error
from .page import ALL_PPM, EVIDENCE_AT, PERMIT, SHARE, STATE_AT, TENANT_AT, Connection, PagePermit, Tally, Turn, seconds_until
from .permit import Permit
from .rejected import EVIDENCE, STATES, WHOSE, Rejected
from .wire import NAME_MAX, PICK_AGENT, PICK_CLIENT, Answer

P = ParamSpec("P")
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])
Function = Callable[..., Any]


class AgentClient(Protocol):
    """The part of `Client` that a `Service` needs."""

    def ask(self, service: Service, pick: int) -> Permit: ...
    def ask_why(self, service: Service, tally: Tally, take: Callable[[Answer], None]) -> None: ...
    def fell_back(self, service: Service, answered: bool) -> None: ...


class Service:
    """The calls to one service. Made by `Client.service`."""

    def __init__(self, client: AgentClient, path: str) -> None:
        if len(path.encode()) > NAME_MAX or not NAME.fullmatch(path):
            expected = f"1 to 4 words with / between them, without spaces or *, {NAME_MAX} bytes in all"
            raise ValueError(f"{path[:NAME_MAX]!r} is no service's name: expected {expected}")
        self.path = path
        self._client = client
        # The page's last decision that allowed all calls, or `NO_TURN`.
        self._turn = NO_TURN
        self.placed: Tally | None = None
        # The policy's last known call time-out in seconds. It is kept so that calls stay limited without an agent.
        self.call_timeout: float | None = None
        # The connection on which the service's slot was last requested.
        self.asked_on: Connection | None = None
        # The page's last refusing decision and the agent's reason, which is requested once per decision.
        self._reason: tuple[int, Answer | None] = (0, None)

    def acquire(self) -> Permit:
        """Returns a permit for one call, or raises `Rejected`. If the agent does not answer, the call is allowed."""
        turn = self._turn
        if turn.words[turn.index] != turn.word:
            return self._ask()
        permit = PagePermit()
        permit._turn = turn
        permit._moment = turn.moment
        permit._began = monotonic_ns()
        turn.begun.append(None)
        return permit

    def call(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Acquires a permit, calls the function, and reports the outcome."""
        run: Any = self._run_async if _is_async(function) else self._run
        answer: T = run(function, None, args, kwargs)
        return answer

    @overload
    def guard(self, function: F, *, fallback: Callable[..., Any] | None = None) -> F: ...

    @overload
    def guard(self, *, fallback: Callable[..., Any] | None = None) -> Callable[[F], F]: ...

    def guard(self, function: Callable[..., Any] | None = None, *, fallback: Callable[..., Any] | None = None) -> Any:
        """Decorates a function or an async function: each call of it is a call to the service.

        The call ends when its answer has been read or has failed, even if the function returns earlier with a
        generator, context manager, future or other awaitable. An answer with an HTTP status is classified by that
        status.

        A refused call runs `fallback` with the same arguments, or raises `Rejected`. An awaited call is cancelled at
        the policy's time-out. A synchronous call cannot be interrupted, so its late answer is reported as a time-out.
        """
        if function is None:
            return functools.partial(self.guard, fallback=fallback)
        run = self._run_async if _is_async(function) else self._run

        def call(*args: Any, **kwargs: Any) -> Any:
            return run(function, fallback, args, kwargs)

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            return await run(function, fallback, args, kwargs)

        return functools.wraps(function)(call_async if _is_async(function) else call)

    def place(self, tally: Tally) -> None:
        """Lets the page decide calls from now on."""
        self.call_timeout = tally.call_timeout
        self.placed = tally

    def forget(self, tally: Tally) -> None:
        """Goes back to asking the agent, unless a newer tally has replaced this one."""
        if self.placed is tally:
            self.placed, self._turn, self.asked_on = None, NO_TURN, None

    def _run(self, function: Function, fallback: Function | None, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """Runs one call. The fast path creates no permit for an untimed call that returns a plain value."""
        turn = self._turn
        if turn.words[turn.index] != turn.word:
            return self._run_otherwise(function, fallback, args, kwargs)
        moment = turn.moment
        began = monotonic_ns()
        turn.begun.append(None)
        try:
            answer = function(*args, **kwargs)
        except BaseException as error:
            permit = turn.permit(moment, began)
            # The traceback keeps this frame alive, and the call would still count as in flight.
            del moment
            permit._end(*of_error(error))
            raise
        if turn.is_attentive or type(answer) not in COMPLETE:
            permit = turn.permit(moment, began)
            del moment
            return followed(answer, permit)
        turn.ended.append(None)
        return answer

    def _run_otherwise(
        self, function: Function, fallback: Function | None, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Any:
        """Runs one call when the cached decision does not apply."""
        try:
            permit = self._ask()
        except Rejected:
            if fallback is None:
                raise
            with self._falling_back():
                return fallback(*args, **kwargs)
        try:
            answer = function(*args, **kwargs)
        except BaseException as error:
            permit._end(*of_error(error))
            raise
        return followed(answer, permit)

    async def _run_async(
        self, function: Function, fallback: Function | None, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Any:
        """Runs one call of an async function."""
        try:
            permit = self.acquire()
        except Rejected:
            if fallback is None:
                raise
            with self._falling_back():
                instead = fallback(*args, **kwargs)
                return await instead if inspect.isawaitable(instead) else instead
        return await awaited(function(*args, **kwargs), permit)

    @contextmanager
    def _falling_back(self) -> Iterator[None]:
        """Reports whether the fallback returned an answer."""
        answered = False
        try:
            yield
            answered = True
        finally:
            self._client.fell_back(self, answered)

    def _ask(self) -> Permit:
        """Gets a permit from the page or the agent when the cached decision does not apply."""
        tally = self.placed
        if tally is None:
            return self._client.ask(self, PICK_AGENT)
        word: int = tally.words[tally.index]
        if word >> TENANT_AT != tally.tenant:
            # The slot no longer belongs to this service.
            tally.leave()
            return self._client.ask(self, PICK_AGENT)
        if word & SHARE != ALL_PPM and not tally.draws(word & SHARE):
            tally.refused.append(None)
            raise self._refusal(tally, word)
        if word & PERMIT:
            return self._client.ask(self, PICK_CLIENT)
        turn = tally.turn(word)
        if word & SHARE == ALL_PPM:
            self._turn = turn
        turn.begun.append(None)
        return turn.permit(turn.moment, monotonic_ns())

    def _refusal(self, tally: Tally, word: int) -> Rejected:
        """Builds the exception from the agent's full reason if available, otherwise from the bits on the page."""
        retry_after = seconds_until(tally.words, tally.index)
        decision = word >> STATE_AT
        if self._reason[0] != decision:
            self._reason = (decision, None)
            self._client.ask_why(self, tally, functools.partial(self._take_reason, decision))
        told = self._reason[1]
        if told is not None:
            path, state, _, reason, evidence, _, _, _ = told
            return Rejected(path, STATES[state], reason, EVIDENCE[evidence], retry_after)
        state, evidence = STATES[decision & 7], EVIDENCE[word >> EVIDENCE_AT & 3]
        return Rejected(self.path, state, f"{state}, by the evidence of {WHOSE[evidence]}", evidence, retry_after)

    def _take_reason(self, decision: int, rejection: Answer) -> None:
        if self._reason[0] == decision:
            self._reason = (decision, rejection)


def _is_async(function: Function) -> bool:
    """Like `inspect.iscoroutinefunction`, which costs more than a guarded call, but fast for plain functions."""
    if type(function) is FunctionType and not function.__dict__:
        return bool(function.__code__.co_flags & inspect.CO_COROUTINE)
    return inspect.iscoroutinefunction(function)


NAME = re.compile(r"[^/*\s\0-\x1f\x7f-\x9f]+(/[^/*\s\0-\x1f\x7f-\x9f]+){0,3}")
# Never matches, which forces the slow path.
NO_TURN = Turn.nowhere()
# Types of answers that are complete on return and have no status.
COMPLETE = frozenset((type(None), bool, int, float, complex, str, bytes, bytearray, list, tuple, dict, set, frozenset))
