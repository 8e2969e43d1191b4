"""Permits, which allow a call and report its outcome."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from time import monotonic_ns
from typing import TypeVar

from .outcomes import (
    CANCELLED,
    FAILURE,
    GOOD,
    HOST,
    IGNORED,
    SERVICE,
    SUCCESS,
    THROTTLED,
    TIMEOUT,
    Outcome,
    of_error,
    of_status,
)
from .wire import CALL_US_MAX, KIND_MAX

T = TypeVar("T")
Self = TypeVar("Self", bound="Permit")
Call = tuple[int, int | None, str | None, int]  # The outcome, microseconds, the kind of failure, whose fault.


class Permit:
    """Allows one call and reports its outcome. Only the first report counts.

    As a context manager it reports automatically. A normal exit is a success, and an exception is a failure with its
    name as the kind. An exception with `Timeout` in its name is a time-out, and one with an HTTP or gRPC status is
    classified by that status. If the task is cancelled or an outer time limit expires, the agent counts a time-out only
    if the call took much longer than usual. `Rejected` from another service is not counted. A permit dropped without a
    report is released.
    """

    __slots__ = ("_began", "_call_timeout", "_guarded", "_may_retry", "_tell")

    def __init__(
        self,
        tell: Callable[[Call], None] | None = None,
        began: int | None = None,
        may_retry: bool = True,
        call_timeout: float | None = None,
    ) -> None:
        self._tell = tell and Word(tell)
        self._guarded = tell is not None
        self._began = began  # None if the call is not timed.
        self._may_retry = may_retry
        self._call_timeout = call_timeout

    @property
    def guarded(self) -> bool:
        """Whether the agent made the decision."""
        return self._guarded

    @property
    def may_retry(self) -> bool:
        """False while the service is recovering and has no capacity for retries."""
        return self._may_retry

    @property
    def call_timeout(self) -> float | None:
        """The policy's time-out for the call in seconds, if it sets one."""
        return self._call_timeout

    def success(self) -> None:
        """The call went well."""
        self._end(SUCCESS)

    def failure(self, kind: str | int | BaseException, own_fault: bool = False) -> None:
        """Reports a failure. `kind` is a label such as `connect` or `http_503`, an HTTP status, or an exception.

        An exception is classified as in a `with` block. Set `own_fault` for faults of this host, such as a missing
        route; other hosts never count those against the service.
        """
        if isinstance(kind, BaseException):
            outcome, word, origin = of_error(kind)
            self._end(outcome, word, HOST if own_fault else origin)
        else:
            self._end(FAILURE, f"http_{int(kind)}" if isinstance(kind, int) else kind, HOST if own_fault else SERVICE)

    def timeout(self) -> None:
        """The call took too long."""
        self._end(TIMEOUT)

    def throttled(self) -> None:
        """The service refused the call for load."""
        self._end(THROTTLED)

    def ignored(self) -> None:
        """The outcome says nothing about the service's health."""
        self._end(IGNORED)

    def cancel(self) -> None:
        """The call did not happen."""
        self._end(CANCELLED)

    def answered(self, status: int) -> None:
        """Reports the outcome by HTTP status. Client errors (4xx other than 429) are ignored."""
        self._end(*of_status(status))

    def __enter__(self: Self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is None:
            self._end(SUCCESS)
        else:
            self._end(*of_error(error))

    def _end(self, outcome: int, kind: str | None = None, origin: int = SERVICE, took_us: int | None = None) -> None:
        tell, self._tell = self._tell, None
        if tell is not None:
            tell.say((outcome, self._took_us() if took_us is None else took_us, fitting(kind), origin))

    def _took_us(self) -> int | None:
        """Returns the call's duration so far, or None if it is not timed."""
        return None if self._began is None else microseconds_since(self._began)

    def _rest(self) -> None:
        """Marks the caller as not waiting for the service: it has not started yet, or is processing the answer."""

    def _wait(self) -> None:
        """Marks the caller as waiting again."""


class Word:
    """Reports a call once. If dropped before that, it reports the call as cancelled."""

    __slots__ = ("_tell",)

    def __init__(self, tell: Callable[[Call], None]) -> None:
        self._tell: Callable[[Call], None] | None = tell

    def say(self, call: Call) -> None:
        """Sends the report, unless one was already sent."""
        tell, self._tell = self._tell, None
        if tell is not None:
            tell(call)

    def __del__(self) -> None:
        self.say((CANCELLED, None, None, SERVICE))


class Reading:
    """A call with a streamed answer. Its latency is the time to the first piece, because readers may be slow."""

    __slots__ = ("_asked", "_outcome", "_permit", "_took_us")

    def __init__(self, permit: Permit, outcome: Outcome) -> None:
        self._permit = permit
        self._outcome = outcome  # The outcome unless reading fails.
        self._took_us: int | None = None
        self._asked = monotonic_ns()
        permit._rest()

    @classmethod
    def of_status(cls, permit: Permit, status: int) -> Reading:
        """Tracks the body of an HTTP response. An error status is reported at once, regardless of the body."""
        outcome = of_status(status)
        if outcome != GOOD:
            permit._end(*outcome)
        reading = cls(permit, outcome)
        reading._took_us = permit._took_us()
        return reading

    def all_of(self, pieces: Iterable[T]) -> Iterator[T]:
        """Yields the pieces, then ends the call."""
        with self.piece():
            for piece in pieces:
                yield piece
                self.ask()
        self.end()

    @contextmanager
    def piece(self) -> Iterator[None]:
        """Guards a read. An exception fails the call, but a reader that stops early does not."""
        self.ask()
        try:
            yield
        except GeneratorExit:
            self.end()
            raise
        except BaseException as error:
            self.fail(error)
            raise

    def ask(self) -> None:
        """The reader waits for the next piece."""
        self._asked = monotonic_ns()
        if self._took_us is None:
            self._permit._wait()

    def hear(self) -> None:
        """Notes that a piece has arrived."""
        if self._took_us is None:
            self._took_us = microseconds_since(self._asked)
            self._permit._rest()

    def __del__(self) -> None:
        # An answer that arrived counts even if it was not read to the end.
        if self._took_us is not None:
            self.end()

    def end(self) -> None:
        """Ends the call when the answer is fully read or the reader stops."""
        self._permit._end(*self._outcome, self._took_us)

    def fail(self, error: BaseException) -> None:
        """Ends the call with the error that interrupted reading."""
        self._permit._end(*of_error(error), microseconds_since(self._asked))


def fitting(kind: str | None) -> str | None:
    """Cleans and truncates a failure kind, because the agent refuses a report with an invalid one."""
    if kind is None:
        return None
    return "".join(filter(str.isprintable, kind)).encode(errors="ignore")[:KIND_MAX].decode(errors="ignore") or None


def microseconds_since(moment: int) -> int:
    """Returns the microseconds since a `monotonic_ns` reading, capped at the agent's limit."""
    return min((monotonic_ns() - moment) // 1000, CALL_US_MAX)
