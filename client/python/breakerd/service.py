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
        # What the page decided last, if it lets every call go; else one whose decision is on no page.
        self._turn = NO_TURN
        self.placed: Tally | None = None
        # Seconds that the policy gives a call, as the agent said last: without it a call must not wait for ever.
        self.call_timeout: float | None = None
        # The connection on which the agent was last asked where the service stands on the page.
        self.asked_on: Connection | None = None
        # What the agent said of the page's last refusal, and which that was: it is asked once for each.
        self._reason: tuple[int, Answer | None] = (0, None)

    def acquire(self) -> Permit:
        """May a call go ahead? Raises `Rejected` if not. Without an agent's word it may."""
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
        """Asks, calls the function, and reports how that went."""
        run: Any = self._run_async if _is_async(function) else self._run
        answer: T = run(function, None, args, kwargs)
        return answer

    @overload
    def guard(self, function: F, *, fallback: Callable[..., Any] | None = None) -> F: ...

    @overload
    def guard(self, *, fallback: Callable[..., Any] | None = None) -> Callable[[F], F]: ...

    def guard(self, function: Callable[..., Any] | None = None, *, fallback: Callable[..., Any] | None = None) -> Any:
        """Decorates a function or an async function: each call of it is a call to the service.

        The call ends when its answer has been read or has broken off, also where the function returns before that: with a
        generator, a context manager, a future or whatever is awaited. An answer with a status of HTTP counts as that says.

        Refused calls are answered by `fallback`, which is given the same arguments, or raise `Rejected`. What is awaited is
        ended after the time that the policy gives a call; nothing can end another one, whose answer is then told as a
        time-out.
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
        """From now on calls go by the page."""
        self.call_timeout = tally.call_timeout
        self.placed = tally

    def forget(self, tally: Tally) -> None:
        """From now on calls go by the agent's word, unless they go by another page already."""
        if self.placed is tally:
            self.placed, self._turn, self.asked_on = None, NO_TURN, None

    def _run(self, function: Function, fallback: Function | None, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """One call. By the page it needs no permit until it is more than an answer that is all there."""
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
            # The exception can keep this frame for long, and the frame the moment.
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
        """One call about which the page has something else to say."""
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
        """One call of an async function."""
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
        """Has the agent know whether a fallback had an answer."""
        answered = False
        try:
            yield
            answered = True
        finally:
            self._client.fell_back(self, answered)

    def _ask(self) -> Permit:
        """Where the page does not say what it said before."""
        tally = self.placed
        if tally is None:
            return self._client.ask(self, PICK_AGENT)
        word: int = tally.words[tally.index]
        if word >> TENANT_AT != tally.tenant:
            # The place has changed hands.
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
        """The page says who refuses in a few bits; the agent has more to say."""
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
    """As `inspect` says, which takes longer than a call. It knows nothing more of plain functions without attributes."""
    if type(function) is FunctionType and not function.__dict__:
        return bool(function.__code__.co_flags & inspect.CO_COROUTINE)
    return inspect.iscoroutinefunction(function)


NAME = re.compile(r"[^/*\s\0-\x1f\x7f-\x9f]+(/[^/*\s\0-\x1f\x7f-\x9f]+){0,3}")
# Never what the page says, so that it is asked what it says now.
NO_TURN = Turn.nowhere()
# Answers that are all there, and have no status.
COMPLETE = frozenset((type(None), bool, int, float, complex, str, bytes, bytearray, list, tuple, dict, set, frozenset))
