"""Lets a guard share its permit with the guards inside it, for the same service, a parent or an instance.

An inner guard borrows the permit, so it needs no second probe, share or slot. Its failure is reported at once, and the
outer guard then reports nothing. Any other outcome waits for the outer guard, which may still find that the response was
a failure. Only one inner guard borrows at a time: concurrent ones are separate calls.

Once the permit is used up, an inner guard needs a new one. If that is refused, it honours the outer permit and runs anyway,
so that a trip cannot reject the rollback of a transaction. The outer guard keeps its slot of `max_concurrent` for these calls.
"""

import functools
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from time import monotonic_ns
from typing import Protocol, cast

from ..base import forks
from ..outcome.outcomes import FAILURES, is_ignored_status
from ..outcome.results import ABANDONED, CANCELLED, EXCUSED, IGNORED, TIMEOUT
from ..permit import NO_PERMIT, UNUSED, Call, Observer, Permit, Scope, covers, enclosing, held, is_related, set_enclosing
from ..pool.pool import Worker, lock
from ..pool.slots import HeldSlot
from .attempt_scope import LOSSES
from .holding import holder_of


class Nestable(Protocol):
    """The part of `Service` that sharing needs."""

    path: str

    def _word(self) -> int | None: ...
    def _has_max_concurrent(self) -> bool: ...
    def _is_open(self) -> bool: ...
    def _is_forced_open(self) -> bool: ...
    def _honour(self, obtain: Obtain | None) -> Permit: ...
    def _acquire_alone(self) -> Permit: ...
    def _take_over(self, parent: Nestable) -> Permit: ...


# Gets the permit of a call that cannot borrow one, and has a wait or honours an outer permit.
Obtain = Callable[[Nestable], Permit]


class Unentitled(functools.partial[Permit]):
    """The `Obtain` of a call that is optional, so that no outer permit is honoured for it."""


class MustWaitError(Exception):
    """Leaves the sharing of permits, which is synchronous, so that a task can wait for a worker."""

    def __init__(self, wait: Callable[[], Awaitable[Permit]]) -> None:
        self.wait = wait


def acquire(service: Nestable, is_guard: bool, obtain: Obtain | None = None) -> Permit:
    """Returns a permit for a call that other guards may enclose. Without `is_guard`, it is for the application."""
    outer = _related(enclosing(), service.path)
    holder = holder_of(service.path) if outer is None else None
    return (
        _acquire_inside(outer, service, None, obtain) if holder is None else _acquire_beside(holder, service, is_guard, obtain)
    )


async def acquire_async(service: Nestable) -> Permit:
    """Like `acquire`, for the guard of an asyncio task."""
    token = can_await.set(True)
    try:
        return acquire(service, True)
    except MustWaitError as error:
        wait = error.wait
    finally:
        can_await.reset(token)
    with without_permits(service.path, True):
        unused = [await wait()]
    try:
        return acquire(service, True, lambda _: unused.pop())
    finally:
        for permit in unused:
            permit.cancel()


@contextmanager
def without_permits(path: str, is_guard: bool) -> Iterator[None]:
    """Has the related guards around a waiting call give up their permits. The wait is not their latency."""
    guards: list[tuple[Permit, SharedPermit]] = []
    guard = outer_permit(path, is_guard)
    since, is_allowed = monotonic_ns(), False
    try:
        while guard is not None and len(guards) < DEPTH_MAX and (shared := _share(guard)):
            guards.append((guard, shared))
            shared.begin_wait()
            guard = _related(shared._outer, shared._service.path) or _related(shared._outer, path)
        yield
        is_allowed = True
    finally:
        now = monotonic_ns()
        for guard, shared in guards:
            shared.end_wait(is_allowed=is_allowed)
            if guard._began is not None:
                guard._began = min(guard._began + now - since, now)


def outer_permit(path: str, is_guard: bool) -> Permit | None:
    """Returns the related permit around a new call. Only a guard runs inside one that is held without `with`."""
    return _related(enclosing(), path) or (holder_of(path) if is_guard else None)


def guards_around(path: str) -> list[SharedPermit]:
    """Returns the related guards that share their permits with the running code."""
    guards: list[SharedPermit] = []
    guard = outer_permit(path, True)
    while guard and guard._scope and len(guards) < DEPTH_MAX and isinstance(shared := guard._scope.shared, SharedPermit):
        guards.append(shared)
        guard = _related(shared._outer, shared._service.path)
    return guards


def may_borrow(path: str) -> bool:
    """Returns whether the running code has a permit for this service, a parent or an instance."""
    return enclosing()._moment is not None and bool(_related(enclosing(), path) or holder_of(path))


def follows_honoured_call(path: str) -> bool:
    """Returns whether the last inner guard ran only for the sake of the guard around the running code."""
    outer = _related(enclosing(), path) or holder_of(path)
    shared = outer and outer._scope and outer._scope.shared
    return isinstance(shared, SharedPermit) and shared.was_honoured


def share_worker(worker: Worker) -> None:
    """Lets a call stand for the nearest enclosing one in flight, whose worker it runs on."""
    guard: Permit | None = enclosing()
    for _ in range(DEPTH_MAX):
        if guard is None:
            break
        if (outer := guard._original()._worker) and outer.is_active and outer.account.pool is worker.account.pool:
            with lock[0]:
                # With a scope, the guard does not end on the fast path, which would reuse its worker.
                guard._scope = guard._scope or Scope(is_guard=True)
                worker.stand_for(outer)
            break
        guard = None if guard._scope is None else guard._scope.outer


def slot_for(path: str) -> HeldSlot | None:
    """Returns the slot of the nearest enclosing guard that keeps one for this name or a parent."""
    guard: Permit | None = enclosing()
    for _ in range(DEPTH_MAX):
        if guard is None or guard._scope is None:
            break
        shared = guard._scope.shared
        if isinstance(shared, SharedPermit) and (slot := shared.slot) and slot.is_kept and covers(slot.path, path):
            return slot
        guard = guard._scope.outer
    return None


def borrow_slot(worker: Worker) -> bool:
    """Gives a call that slot, if there is one. Returns False if another call has it."""
    with lock[0]:
        if slot := slot_for(worker.account.path):
            if slot.is_lent:
                return False
            slot.is_lent, worker.slot = True, slot
    return True


def _acquire_beside(holder: Permit, service: Nestable, is_guard: bool, obtain: Obtain | None) -> Permit:
    """Returns a permit in a context that holds a related one.

    A guard shares that permit, unless it is a slot of `max_concurrent`. A second `acquire` may be a call of its own, so it
    gets its own permit, and reports for the holder only if it becomes a `with` block.
    """
    outer, scope = holder._service(), holder._scope
    if outer is None or scope is None:
        return _acquire_inside(None, service, None, obtain)
    if is_guard and not (holder._is_tracked and holder.may_retry):
        outer.note_inner_guard()
        return _acquire_inside(holder, service, None, obtain)
    permit = _acquire_inside(None, service, None, obtain)
    permit._scope = Scope(is_guard)
    permit._scope.holder = scope if covers(outer.path, service.path) else None
    return permit


def _acquire_inside(outer: Permit | None, service: Nestable, parent: Nestable | None, obtain: Obtain | None) -> Permit:
    """`parent` is the service of a guard that has returned its permit for this call to take over."""
    shared = None if outer is None else _share(outer)
    if shared is not None:
        return shared.lend(service, obtain)
    if obtain is not None:
        return obtain(service)
    return service._acquire_alone() if parent is None else service._take_over(parent)


def _related(permit: Permit | None, path: str) -> Permit | None:
    """Returns the nearest permit in flight for this service, a parent or an instance."""
    for _ in range(DEPTH_MAX):
        if permit is None:
            break
        service = permit._service()
        if permit._moment and service is not None and is_related(service.path, path):
            return permit
        permit = None if permit._scope is None else permit._scope.outer
    return None


def _share(permit: Permit) -> SharedPermit | None:
    with lock[0]:
        scope = permit._scope = permit._scope or Scope(is_guard=True)
        if scope.shared is None and permit._moment:
            grant = permit._detach()
            if permit._follows_wait():
                grant._note_wait()
            scope.shared = SharedPermit(grant, scope.outer, permit._observer, is_guard=scope.is_guard)
        return cast("SharedPermit | None", scope.shared)


class SharedPermit:
    """The permit of a guard that has inner guards."""

    slot: HeldSlot | None = None
    on_failure: Callable[[], None] | None = None  # Set if an inner call is a stream.

    def __init__(self, permit: Permit, outer: Permit | None, observer: Observer | None, *, is_guard: bool) -> None:
        self._observer = observer
        self._service = cast(Nestable, permit._service())
        self._outer = outer
        self._permit: Permit | None = permit  # None once it is used up or returned.
        self._pending: Call | None = None  # The outcome of the last inner guard, not yet reported.
        self._has_inner_wait = False
        self._is_lent = False
        self._is_handing_over = False  # Whether an agent's permit was returned unused, and none has replaced it yet.
        self._has_inner_failure = False  # Whether an inner guard failed or was refused.
        self.has_ended = False
        self._waiters = 0  # The inner guards that wait for a permit.
        self._separate_calls = 0  # The inner guards in flight with permits of their own.
        self._honoured_failures = 0  # In a row.
        self.was_honoured = False  # Whether the last inner guard would have been rejected on its own.
        original = permit._original()
        if is_guard and original._worker and self._service._has_max_concurrent():
            self.slot = original._worker.keep_slot(original._ticket)

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if self.slot and self.slot.is_kept and not is_finalizing():
            forks.check()
            with lock[0]:
                self.slot.close()

    def lend(self, inner: Nestable, obtain: Obtain | None) -> Permit:
        """Returns a permit for an inner guard, or raises `Rejected`."""
        # An outcome counts for a service and its parents, so the deeper one takes it.
        target = inner if len(inner.path) > len(self._service.path) else self._service
        with lock[0]:
            is_entitled = not isinstance(obtain, Unentitled) and self._entitles(target)
            is_separate = self._is_lent or self.has_ended or (not is_entitled and target._is_open())
            self.was_honoured = False
            permit, pending = self._permit, self._pending
            if not is_separate:
                self._is_lent = True
                if permit is not None and _covers(permit, pending, target):
                    permit._set_resting(False)
                    return permit._on_same_terms(self._take_back, monotonic_ns())
                self._permit = self._pending = None
                self._is_handing_over |= pending is None and permit is not None and permit._is_tracked
        if is_separate:
            own = self._acquire(inner, None, obtain)
            with lock[0]:
                self._separate_calls += 1
            return own._on_same_terms(functools.partial(self._end_separate, own), monotonic_ns())
        try:
            _settle(permit, pending)
            parent = self._service if self._is_handing_over else None
            self._permit = permit = self._acquire(target, parent, obtain, is_entitled)
        except BaseException:
            self._take_back(UNUSED)
            raise
        self._is_handing_over = False
        return permit._on_same_terms(self._take_back, monotonic_ns())

    def end(self, call: Call) -> None:
        """Takes the outer guard's outcome."""
        if self.on_failure and call[0] in FAILURES:
            self.on_failure()
        with lock[0]:
            self.has_ended = True
            if self.slot:
                self.slot.close()
            outcome: Call | None = call
            # The outer guard's time limit ran while an inner one waited.
            is_cut_short = call[0] == TIMEOUT and self._has_inner_wait and self._pending and self._pending[0] == ABANDONED
            if call[0] not in FAILURES or self._has_inner_failure or is_cut_short:
                # An inner guard that outlives the outer one, as with a streamed response, reports when it ends.
                if self._is_lent:
                    return
                if call[0] == CANCELLED and self._pending and self._pending[0] == ABANDONED:
                    # A rejection has cut the inner call short.
                    self._pending = None
                if (
                    call[0] == IGNORED
                    and call[2] is None
                    and self._pending
                    and is_ignored_status(self._pending[0], self._pending[2])
                ):
                    # The application ignores this call, so no policy may count it.
                    self._pending = call
                outcome = self._pending or (None if self._has_inner_failure else call)
            permit, self._permit, self._pending = self._permit, None, None
        _settle(permit, outcome)

    def begin_wait(self) -> None:
        """Gives up the permit, at once or when its borrower ends, because an inner guard might wait for it."""
        with lock[0]:
            self._waiters += 1
            self._has_inner_wait, self._is_handing_over = True, False
            if self._is_lent:
                return
            permit, pending, self._permit, self._pending = self._permit, self._pending, None, None
        _settle(permit, pending)

    def end_wait(self, *, is_allowed: bool) -> None:
        """Notes that an inner guard no longer waits."""
        with lock[0]:
            self._waiters -= 1
            self._has_inner_failure |= not is_allowed

    def release(self, call: Call) -> None:
        """Reports a probe while the outer guard stays open. An inner guard knows better how its call goes."""
        with lock[0]:
            if self._is_lent or self._permit is None:
                return
            permit, (outcome, took_us, kind, origin, _) = self._permit, self._pending or call
        permit._release((outcome, kind, origin), took_us)

    def set_resting(self, is_resting: bool) -> None:
        """Passes on whether the outer guard waits for the service, unless an inner guard makes or has made the call."""
        with lock[0]:
            if self._permit is not None and not self._is_lent:
                self._permit._set_resting(is_resting or self._pending is not None)

    def _entitles(self, target: Nestable) -> bool:
        """Returns whether the next borrower must be allowed."""
        is_alone = not (self._separate_calls or self._waiters)
        is_spent = self._honoured_failures >= HONOURED_FAILURES_MAX
        return target is self._service and is_alone and not is_spent and not target._is_forced_open()

    def _note_outcome(self, outcome: int) -> None:
        """An abandoned call counts as failed, or a loop with its own time limit would never stop calling a hung service."""
        self.was_honoured = self._permit is not None and hasattr(self._permit._original(), "_is_honoured")
        if outcome in (*FAILURES, ABANDONED):
            self._honoured_failures += self.was_honoured
        elif self._honoured_failures < HONOURED_FAILURES_MAX:
            self._honoured_failures = 0

    def _acquire(self, service: Nestable, parent: Nestable | None, obtain: Obtain | None, is_entitled: bool = False) -> Permit:
        outer = _related(self._outer, self._service.path)
        try:
            return _acquire_inside(outer, service, parent, (lambda target: target._honour(obtain)) if is_entitled else obtain)
        except BaseException as error:
            self._has_inner_failure |= obtain is None and not isinstance(error, MustWaitError)
            raise

    def _take_back(self, call: Call) -> None:
        if self._observer:
            self._observer.inner_ended(call)
        with lock[0]:
            self._is_lent = False
            self._has_inner_failure |= call[0] in FAILURES or call[3] == EXCUSED
            if call[0] != CANCELLED:
                self._pending = call
                self._note_outcome(call[0])
            elif call[2] in LOSSES:
                # The winner has its own permit, so the outer guard's success would count twice.
                self._pending = self._pending or call
            if call[0] not in FAILURES and not self.has_ended and not self._waiters:
                self.set_resting(False)
                return
            permit, pending, self._permit, self._pending = self._permit, self._pending, None, None
        _settle(permit, pending)

    def _end_separate(self, permit: Permit, call: Call) -> None:
        if self._observer:
            self._observer.inner_ended(call)
        with lock[0]:
            self._separate_calls -= 1
            self._has_inner_failure |= call[0] in FAILURES or call[3] == EXCUSED
        _settle(permit, call)


def _covers(permit: Permit, earlier: Call | None, target: Nestable) -> bool:
    """Returns whether a permit allows an inner call to `target`.

    After an earlier inner call, only a recovering service's permit does: a second one might be refused halfway through
    the outer call.
    """
    service = permit._service()
    if service is None or service.path != target.path or permit._is_outdated():
        return False
    return earlier is None or (permit._is_tracked and not permit.may_retry and earlier[0] != ABANDONED)


def _settle(permit: Permit | None, call: Call | None) -> None:
    """Reports a call, or returns its permit unused."""
    if permit is not None:
        outcome, took_us, kind, origin, classes = call or UNUSED
        permit._was_guard = True
        permit._end(outcome, kind, origin, took_us, classes)


def _reset_in_child() -> None:
    """The permits around the fork belong to the parent."""
    set_enclosing(NO_PERMIT)
    held.set(())


forks.in_child(_reset_in_child)
can_await = ContextVar("breakerd_can_await", default=False)  # Whether the caller handles `MustWaitError`.

HONOURED_FAILURES_MAX = 10  # They spend the outer permit, so that a long loop is still protected.
DEPTH_MAX = 100  # Enclosing guards that are searched.
