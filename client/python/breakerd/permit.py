"""Permits, which allow a call and report its outcome."""

import functools
import logging
import threading
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from time import monotonic_ns
from typing import Protocol, Self

from .base import forks, mistakes
from .base.timer import STREAM_WAIT, timer
from .base.wire import CALL_US_MAX, KIND_MAX
from .call.attempt_scope import attempt_scope
from .call.own_queue import OwnQueue
from .call.stalls import Histories
from .call.strikes import Strikes
from .outcome.attribution import attribution
from .outcome.causes import attribute, leaves, rejection_in
from .outcome.classifier import Classifier
from .outcome.marks import Mark, mark_of, set_mark
from .outcome.outcomes import (
    FAILURES,
    GOOD,
    NOT_MADE,
    classes_of,
    is_callers_deadline,
    is_ignored_status,
    is_interruption,
    of_answer,
    of_error,
    of_status,
)
from .outcome.results import (
    ABANDONED,
    CANCELLED,
    EXCUSED,
    FAILURE,
    HOST,
    IGNORED,
    SERVICE,
    SUCCESS,
    THROTTLED,
    TIMEOUT,
    Outcome,
)
from .outcome.retry_after import is_in_headers, wait_in_error, wait_in_headers, wait_of
from .pool.pool import Worker
from .pool.progress import RequestCall
from .pool.slots import Ticket

# The outcome, microseconds, the kind of failure, whose fault, and the class names of the exception with any wait last.
Call = tuple[int, int | None, str | None, int, tuple[str, ...]]


class Target(Protocol):
    """The part of `Service` that its permits need."""

    path: str
    # Whether a caller has waited in vain for a stream or a body. Silence is then no sign of a healthy stream.
    streams_hang: bool
    own_queue: OwnQueue

    @property
    def prompt_streams(self) -> dict[tuple[str, object], int]: ...
    @property
    def strikes(self) -> Strikes: ...
    @property
    def histories(self) -> Histories: ...
    def count_in_flight(self, permit: Permit) -> object: ...
    def note_inner_guard(self) -> None: ...
    def report_without_permit(self, call: Call) -> None: ...


class Observer(Protocol):
    """Learns how a call goes, before the agent does."""

    def set_resting(self, is_resting: bool) -> None: ...
    def inner_ended(self, call: Call) -> None: ...
    def ended(self, call: Call) -> None: ...


class Permit:
    """Allows one call and reports its outcome. Only the first report counts.

    As a context manager, the permit reports the outcome automatically. A normal exit is a success, and an exception is a
    failure whose kind is the exception's name. A timeout error counts as a timeout, and an exception with an HTTP or gRPC
    status is classified by that status. If the task is cancelled or an outer time limit expires, the agent counts a timeout
    only if the call ran far longer than the service's baseline latency. `Rejected` from another service is not counted. A
    permit that is garbage-collected without a report is released.

    Inside the `with` block, a guard of the same service, a parent or an endpoint shares this permit.
    """

    __slots__ = (
        "__weakref__",
        "_began",
        "_call_timeout",
        "_classifier",
        "_guarded",
        "_has_waited",
        "_is_excused",
        "_is_honoured",
        "_is_tracked",
        "_is_unattributed",
        "_lender",
        "_may_retry",
        "_moment",
        "_observer",
        "_probe",
        "_request",
        "_scope",
        "_target",
        "_tell",
        "_ticket",
        "_unless_success",
        "_was_guard",
        "_watched_since",
        "_worker",
    )
    _classifier: Classifier  # Set only for a guard with `classify`.
    _is_honoured: bool  # Set only if the call is allowed for the sake of an outer guard.
    _is_unattributed: bool  # Set only inside a call with a fallback, for an exception that may be a denial.
    _unless_success: Callable[[int, str | None, bool], None]  # Set only inside a call with a fallback.

    def __init__(
        self,
        tell: Callable[[Call], None] | None = None,
        began: int | None = None,
        may_retry: bool = True,
        call_timeout: float | None = None,
        *,
        target: Target | None = None,
        guarded: bool = True,
        is_tracked: bool = False,
        is_recovering: bool = False,
    ) -> None:
        self._tell = tell and Word(tell)
        # The report of a probe or of a call in a ramp. The guards that share it can each send it early.
        self._probe = self._tell if is_recovering else None
        self._guarded = guarded and tell is not None
        self._began = began  # None if the call is not timed.
        self._may_retry = may_retry
        self._call_timeout = call_timeout
        self._target = target
        self._is_tracked = is_tracked  # Whether the agent holds a record of this permit.
        self._moment: object = IN_FLIGHT  # None once the call has ended.
        self._scope: Scope | None = None
        self._request: RequestCall | None = None
        self._observer: Observer | None = None  # For a call to a chosen instance, or on a balanced connection.
        self._lender: Permit | None = None  # The permit on which an inner guard runs.
        self._worker: Worker | None = None
        self._ticket: Ticket | None = None

    @property
    def guarded(self) -> bool:
        """Whether the agent allowed the call. False if the call was allowed without a decision of the agent."""
        return self._guarded

    @property
    def may_retry(self) -> bool:
        """False while the service is recovering and has no capacity for retries."""
        return self._may_retry

    @property
    def call_timeout(self) -> float | None:
        """The policy's timeout for the call in seconds, or None if the policy sets none."""
        return self._call_timeout

    def success(self) -> None:
        """Reports that the call succeeded."""
        self._end(SUCCESS)

    def failure(self, kind: str | int | BaseException, own_fault: bool = False) -> None:
        """Reports a failure. `kind` is a label such as `connect` or `http_503`, an HTTP status, or an exception.

        An exception is classified as in a `with` block. Set `own_fault` for faults of this host, such as a missing
        route; other hosts never count those against the service.
        """
        if isinstance(kind, BaseException):
            outcome, word, origin = of_error(kind)
            self._fail(kind, (outcome, word, HOST if own_fault else origin))
            return
        word = f"http_{int(kind)}" if isinstance(kind, int) else kind
        if word is not None and not isinstance(word, str):
            mistakes.warn("kind of a failure", kind, "the failure is reported without a kind")
            word = None
        self._end(FAILURE, word, HOST if own_fault else SERVICE)

    def timeout(self) -> None:
        """Reports that the call timed out."""
        self._end(TIMEOUT)

    def throttled(self, retry_after: float | None = None) -> None:
        """Reports that the service throttled the call. `retry_after` is the wait in seconds that the service asked for."""
        self._end(THROTTLED, classes=wait_of(retry_after))

    def ignored(self) -> None:
        """Reports an outcome that says nothing about the service's health, so it counts neither as a success nor a failure."""
        self._is_excused = self._moment is not None
        self._end(IGNORED)

    def cancel(self) -> None:
        """Reports that the call was not made, and releases the permit."""
        self._is_excused = self._moment is not None
        self._end(CANCELLED)

    def answered(self, status: int, headers: object = None) -> None:
        """Reports the outcome by HTTP status, with any `Retry-After` in `headers`. 4xx other than 429 is ignored."""
        if not isinstance(status, (int, float)):
            mistakes.warn("HTTP status", status, "the call is classified without it")
            return
        outcome = of_status(status)
        if outcome[0] in FAILURES and (attempt := attempt_scope.get()):
            attempt.has_retry_after |= is_in_headers(headers)
        self._end(*outcome, None, wait_in_headers(outcome[1], headers))

    def __enter__(self) -> Self:
        self._enclose()
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._leave()
        if error is None:
            self._end(SUCCESS)
        else:
            self._fail(error)

    def _service(self) -> Target | None:
        return self._target

    def _note_wait(self) -> None:
        """Notes that the call has waited for this permit."""
        self._has_waited = True
        if self._lender is not None:
            self._lender._note_wait()

    def _follows_wait(self) -> bool:
        return hasattr(self, "_has_waited") or (self._lender is not None and self._lender._follows_wait())

    def _original(self) -> Permit:
        """Returns the permit that this one is borrowed from, through all outer guards, or else itself."""
        return self if self._lender is None else self._lender._original()

    def _returned(self, answer: object, took_us: int | None = None) -> None:
        """Ends the call with its answer, which may be an HTTP response."""
        self._end_if_classified(answer, took_us)
        outcome = of_answer(answer)
        if outcome is GOOD:
            self._end(SUCCESS, None, SERVICE, took_us)
        else:
            self._end(*outcome, took_us, wait_in_headers(outcome[1], attribute(answer, "headers")))

    def _end_if_classified(self, answer: object, took_us: int | None = None) -> None:
        """Ends the call if the guard's `classify` decides its answer."""
        if hasattr(self, "_classifier") and (outcome := self._classify(answer, of_answer(answer))):
            self._end(*outcome, took_us, wait_in_headers(outcome[1], attribute(answer, "headers")))

    def _classify(self, ending: object, default: Outcome) -> Outcome | None:
        """Applies the guard's `classify`. If that is interrupted, the call ends without counting."""
        try:
            return self._classifier.decide(ending, default)
        except BaseException:
            self._end(CANCELLED)
            raise

    def _note_progress(self, request: RequestCall, took_us: int | None) -> None:
        """Records an answer, unless the agent counts it as a timeout."""
        is_late = self.call_timeout is not None and (took_us or 0) > self.call_timeout * 1e6
        if not is_late and (service := self._service()):
            request.answered(service.path)

    def _watch(self, outcome: Outcome, took_us: int | None = None) -> None:
        """Sets the outcome so far of a call that may stay open. During recovery, it is reported after a second."""
        since = monotonic_ns()
        self._watched_since: int | None = since
        if self._request is not None and outcome == GOOD and self._moment is not None:
            # The request's next call may begin before this body ends.
            self._note_progress(self._request, took_us)
        if outcome is NOT_MADE:
            self._set_resting(True)
        elif outcome is GOOD and self._tell is not None:
            # In a reference cycle, the report may be finalized before the body that would end it.
            self._tell.if_dropped = (SUCCESS, took_us, None, SERVICE, ())
        if self._probe is not None and self._moment is not None:
            # A dropped permit must be released at once.
            timer.schedule(functools.partial(_release_if_unchanged, weakref.ref(self), since, outcome, took_us))

    def _unwatch(self) -> None:
        """Withdraws the outcome so far, because the call is about to get its own."""
        self._watched_since = None

    def _established(self, took_us: int | None) -> None:
        """Ends the call of a stream. A probe does not wait for an enclosing guard, which may run as long as the stream."""
        self._release(GOOD, took_us)
        self._end(*GOOD, took_us)

    def _defer(self, took_us: int | None) -> None:
        """Frees the slot of a resting stream that is reported later. A recovering service's permit is kept."""
        self._unwatch()
        original, service = self._original(), self._service()
        request, self._request = self._request, None
        if request is not None:
            self._note_progress(request, took_us)
        if original._worker is not None:
            original._worker.answer(took_us)
        if service is not None and original._is_tracked and original._probe is None:
            original._deliver(UNUSED)
            original._tell, original._is_tracked = Word(service.report_without_permit), False
        for tell in filter(None, (self._tell, original._tell)):
            tell.if_dropped = (SUCCESS, took_us, None, SERVICE, ())

    def _release(self, outcome: Outcome, took_us: int | None) -> None:
        """Reports a probe or a call in a ramp now, so that the end of the call no longer counts."""
        if self._probe is None or self._moment is None:
            return
        call = (outcome[0], took_us, outcome[1], outcome[2], ())
        if self._scope is not None and self._scope.shared is not None:
            self._scope.shared.release(call)
        else:
            self._probe.say(call)

    def _note_hang(self, outcome: int) -> None:
        """Remembers if the outcome so far would have hidden a hanging service, until a call fails in another way."""
        service, since = self._service(), getattr(self, "_watched_since", None)
        if service is None:
            return
        if outcome == FAILURE and not (self._scope and self._scope.shared):
            service.streams_hang = False
        elif outcome in (TIMEOUT, ABANDONED) and since is not None and monotonic_ns() - since >= STREAM_WAIT * 1e9:
            service.streams_hang = True

    def _enclose(self) -> None:
        """Makes this the permit that encloses the running code, until `_leave`."""
        if self._scope is not None:
            self._scope.is_guard = True
        outer = enclosing()
        if outer is not self:
            is_inside = outer._moment is not None and (outer is not HOLDING or bool(held_permits()))
            if is_inside or self._scope:
                self._scope = self._scope or Scope(is_guard=True)
                self._scope.outer = outer if is_inside else None
            set_enclosing(self)

    def _leave(self) -> None:
        self._was_guard = True
        if enclosing() is self:
            set_enclosing((self._scope and self._scope.outer) or NO_PERMIT)

    def _fail(
        self, error: BaseException, outcome: Outcome | None = None, took_us: int | None = None, is_callers: bool = False
    ) -> None:
        """Ends the call with an exception, unless an inner guard in another thread has already reported that."""
        if self._moment is None:
            if getattr(self, "_is_excused", False) and mark_of(error) is None:
                # This prevents a retry. Outer guards disregard a mark without a service.
                set_mark(error, Mark("", 0, threading.get_ident(), is_callers=True))
            return
        is_guessed = hasattr(self, "_unless_success") and outcome in (None, of_error(error)) and not attribution(error)
        outcome, service, decided = outcome or of_error(error), self._service(), None
        if hasattr(self, "_classifier") and not is_interruption(error) and rejection_in(error) is None:
            decided = self._classify(error, outcome)
        if decided is not None:
            outcome, is_callers = decided, decided[0] not in FAILURES
        elif is_guessed:
            self._is_unattributed = True
        if outcome[0] in FAILURES and self._follows_wait() and is_callers_deadline(error, self._took_us() or 0):
            outcome = (ABANDONED, None, SERVICE)
        if service is not None and self._began is not None:
            for path, began, thread, was_callers, _ in filter(None, map(mark_of, leaves(error))):
                if began <= self._began or not covers(service.path, path):
                    continue
                if was_callers:
                    outcome = NOT_MADE
                elif not (self._scope and self._scope.shared):
                    if self._observer is not None:
                        self._observer.inner_ended((outcome[0], took_us, fitting(outcome[1]), outcome[2], ()))
                    outcome = NOT_MADE
                    if thread == threading.get_ident():
                        service.note_inner_guard()
                    elif self._scope is None or self._scope.inner_outcome is None:
                        _warn_of_lost_context(service.path.partition("/")[0])
            if outcome[0] in FAILURES or is_callers:
                set_mark(error, Mark(service.path, self._began, threading.get_ident(), is_callers, decided))
        # An ignored error of a database has a kind, because a policy may list it.
        result, kind, _ = outcome
        has_classes = result in FAILURES or (kind and not is_ignored_status(result, kind))
        self._end(*outcome, took_us, classes_of(error, kind) + wait_in_error(kind, error) if has_classes else ())

    def _end(
        self,
        outcome: int,
        kind: str | None = None,
        origin: int = SERVICE,
        took_us: int | None = None,
        classes: tuple[str, ...] = (),
    ) -> None:
        if self._moment is None:
            return
        self._moment = None
        forks.check()
        if outcome != SUCCESS:
            if (attempt := attempt_scope.get()) and (loss := attempt.loss_of(self._began or 0)):
                outcome, kind, origin, classes = CANCELLED, loss, SERVICE, ()
            self._note_hang(outcome)
            if hasattr(self, "_unless_success"):
                is_outage = (outcome in FAILURES or kind == "http_408") and not hasattr(self, "_is_unattributed")
                self._unless_success(outcome, kind, is_outage)
        call = (
            outcome,
            self._took_us() if took_us is None else took_us,
            None if kind is None else fitting(kind),
            origin,
            classes,
        )
        counted = UNUSED if origin == EXCUSED else call
        if self._observer is not None:
            self._observer.ended(counted)
        if self._request is not None and outcome in (SUCCESS, IGNORED):
            self._note_progress(self._request, call[1])
        worker, self._worker = self._worker, None
        if worker is not None:
            worker.end(counted[0], call[1])
        scope = self._scope
        # An outer guard must learn of an excused call, so that it reports nothing either.
        call = call if self._lender or (scope and scope.shared) else counted
        is_repeated = outcome in FAILURES and self._repeats_inner_failure()
        if scope is None:
            self._deliver(UNUSED if is_repeated else call)
            return
        scope.ended(outcome, self._service())
        if scope.shared is not None:
            scope.shared.end(call)
        else:
            self._deliver(UNUSED if scope.is_reported(outcome) else call)

    def _repeats_inner_failure(self) -> bool:
        """Records the failure of a guard. For a held permit, returns whether a guard inside it has failed."""
        service = self._service()
        if service is None or self._began is None:
            return False
        if enclosing() is self or getattr(self, "_was_guard", False):
            _failed_guard.set((service.path, self._began))
            return False
        path, began = _failed_guard.get()
        if began <= self._began or not covers(service.path, path):
            return False
        _failed_guard.set(("", 0))
        service.note_inner_guard()
        return True

    def _deliver(self, call: Call) -> None:
        tell, self._tell = self._tell, None
        if tell is not None:
            tell.say(call)

    def _detach(self) -> Permit:
        """Moves the right to report into a new permit, which this one can lend."""
        grant = self._on_same_terms(None, self._began)
        grant._tell, grant._is_tracked, self._tell = self._tell, self._is_tracked, None
        grant._lender, grant._worker, self._worker = self._lender, self._worker, None
        grant._ticket = self._ticket
        return grant

    def _on_same_terms(self, tell: Callable[[Call], None] | None, began: int | None) -> Permit:
        permit = Permit(tell, began, self.may_retry, self.call_timeout, target=self._service())
        permit._guarded, permit._probe, permit._lender = self.guarded, self._probe, self
        return permit

    def _is_outdated(self) -> bool:
        """Returns whether it was reported early, or the page granted it under a decision that has changed since."""
        return self._probe is not None and self._probe.is_sent

    def _took_us(self) -> int | None:
        """Returns the call's duration so far, or None if it is not timed."""
        return None if self._began is None else microseconds_since(self._began)

    def _set_resting(self, is_resting: bool) -> None:
        """Sets whether the call is open without waiting for the service. The agent would take it for a hang."""
        if self._moment is None:
            return
        if self._observer is not None:
            self._observer.set_resting(is_resting)
        if worker := self._worker:
            worker.set_resting(is_resting)
        elif self._scope is not None and self._scope.shared is not None:
            self._scope.shared.set_resting(is_resting)
        elif self._lender is not None:
            self._lender._set_resting(is_resting)

    def _set_queued(self, is_queued: bool) -> None:
        """Sets whether the call waits for a connection of its HTTP client's pool. It keeps its worker meanwhile."""
        if self._lender is not None and self._moment is not None:
            self._lender._set_queued(is_queued)

    def _wait(self) -> None:
        """Marks the caller as waiting for a call that starts only now."""
        self._set_resting(False)


class Shared(Protocol):
    """The part of `SharedPermit` that the outer guard's permit needs."""

    def end(self, call: Call) -> None: ...
    def release(self, call: Call) -> None: ...
    def set_resting(self, is_resting: bool) -> None: ...


class Scope:
    """A permit's links to the guards around and inside its call."""

    __slots__ = ("holder", "inner_outcome", "is_guard", "outer", "shared")

    def __init__(self, is_guard: bool = False) -> None:
        self.is_guard = is_guard  # False for a permit that is held without `with`.
        self.outer: Permit | None = None
        self.shared: Shared | None = None  # Set once an inner guard has appeared.
        self.holder: Scope | None = None  # The scope of a permit held without `with`, whose call this one reports.
        self.inner_outcome: int | None = None  # What a guard inside this held permit has reported.

    def ended(self, outcome: int, service: Target | None) -> None:
        """Passes on what the end of the call shows."""
        if self.holder is not None and self.is_guard and (outcome == SUCCESS or outcome in FAILURES):
            self.holder.inner_outcome = outcome
        if service is not None and self.inner_outcome is not None:
            service.note_inner_guard()

    def is_reported(self, outcome: int) -> bool:
        """Returns whether an inner guard has reported this outcome. A failure that only the holder sees is new."""
        return self.inner_outcome is not None and (outcome == SUCCESS or self.inner_outcome in FAILURES)


class Word:
    """Reports a call once. If dropped before that, it reports a call without a response as cancelled."""

    __slots__ = ("_tell", "if_dropped")

    def __init__(self, tell: Callable[[Call], None]) -> None:
        self._tell: Callable[[Call], None] | None = tell
        self.if_dropped = UNUSED

    @property
    def is_sent(self) -> bool:
        """Whether the call has been reported."""
        return self._tell is None

    def say(self, call: Call) -> None:
        """Sends the report, unless one was already sent."""
        tell, self._tell = self._tell, None
        if tell is not None:
            tell(call)

    def __del__(self) -> None:
        self.say(self.if_dropped)


def _release_if_unchanged(reference: weakref.ref[Permit], since: int, outcome: Outcome, took_us: int | None) -> None:
    permit = reference()
    if permit is not None and permit._watched_since == since:
        service = permit._service()
        if service is None or not service.streams_hang:
            permit._release(outcome, took_us)


@functools.lru_cache(maxsize=1024)
def _warn_of_lost_context(path: str) -> None:
    """Warns once for each service, because its error rate reads too low."""
    logging.getLogger("breakerd").warning(
        "a guard of %s runs inside another one, in a thread without its context, so successes count twice; "
        "start the thread's function with contextvars.copy_context().run",
        path,
    )


def fitting(kind: str | None) -> str | None:
    """Cleans and truncates a failure kind, because the agent refuses a report with an invalid one."""
    if kind is None:
        return None
    return "".join(filter(str.isprintable, kind)).encode(errors="ignore")[:KIND_MAX].decode(errors="ignore") or None


def is_related(one: str, other: str) -> bool:
    """Returns whether two paths are equal, or one is below the other."""
    return covers(one, other) or covers(other, one)


def covers(path: str, other: str) -> bool:
    """Returns whether a call to `other` counts for `path`."""
    return other == path or other.startswith(path + "/")


def held_permits() -> list[Permit]:
    """Returns the permits in flight that this context holds without `with`, the latest first."""
    permits = (reference() for reference in held.get())
    return [permit for permit in permits if permit and permit._moment and permit._scope and not permit._scope.is_guard]


def microseconds_since(moment: int) -> int:
    """Returns the microseconds since a `monotonic_ns` reading, capped at the agent's limit."""
    return min((monotonic_ns() - moment) // 1000, CALL_US_MAX)


UNUSED: Call = (CANCELLED, None, None, SERVICE, ())
IN_FLIGHT = object()

# The permit of the innermost guard. An ended permit encloses nothing, so the outermost guard need not reset this.
NO_PERMIT = Permit()
NO_PERMIT._moment = None
_enclosing = ContextVar("breakerd", default=NO_PERMIT)
enclosing, set_enclosing = _enclosing.get, _enclosing.set
# Encloses the code of a context that holds permits without `with`, so that its guards take the slow path.
HOLDING = Permit()
held: ContextVar[tuple[weakref.ref[Permit], ...]] = ContextVar("breakerd_held", default=())
# The service and the start of the last guard that failed.
_failed_guard = ContextVar("breakerd_failed", default=("", 0))
