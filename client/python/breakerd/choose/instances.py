"""What a process knows about the instances of a service from its own calls."""

import math
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from time import monotonic
from typing import NamedTuple

from ..base.names import instance_name, is_abridged
from ..base.wire import CALL_US_MAX
from ..call.attempt_scope import LOSSES, OVERTAKEN
from ..outcome.outcomes import FAILURES
from ..outcome.results import ABANDONED, CANCELLED, EXCUSED, SERVICE
from ..permit import Call
from .weights import Subscription


class Instance:
    """One entry of a caller's list."""

    __slots__ = ("calls", "failures", "given", "is_abridged", "name", "tested_at", "used_at")

    def __init__(self, given: str) -> None:
        if not isinstance(given, str):
            raise TypeError(f"an instance must be a string, not {type(given).__name__}")
        self.given, self.name = given, instance_name(given)
        self.is_abridged = is_abridged(given, self.name)
        self.calls: set[object] = set()  # In flight. Unlike a counter, a set needs no lock.
        self.failures = 0  # In a row.
        self.used_at = monotonic()  # When a call last began or failed.
        self.tested_at = -math.inf

    def is_failing(self) -> bool:
        """Returns whether its calls keep failing, and no trial call is due."""
        return self.failures >= FAILURES_MAX and monotonic() - self.used_at < TRIAL_INTERVAL

    def take_test(self, *, is_out: bool, has_room: Callable[[], bool] = lambda: True) -> bool:
        """Returns whether the caller gets its next test. The agent repeats a request until it hears of one."""
        now, previous = monotonic(), self.tested_at
        is_due = now - previous >= (OUT_TEST_INTERVAL if is_out else TEST_INTERVAL)
        # Another thread may take it meanwhile.
        if is_taken := is_due and has_room() and self.tested_at == previous:
            self.tested_at = now
        return is_taken


class _Failure(NamedTuple):
    siblings: Instances
    instance: Instance
    at: float


class Instances:
    """The instances of one service. It has no lock, because a finalizer can end a call at any time."""

    def __init__(self) -> None:
        self._by_given: dict[str | tuple[str, int], Instance] = {}
        self._failure: _Failure | None = None
        self._swept_at = monotonic()

    def get(self, given: str) -> Instance:
        """Returns an instance. Beyond the limits, it has no history."""
        if instance := self._by_given.get(given):
            return instance
        return self._keep(given, Instance(given))

    def at(self, offered: Sequence[str], index: int) -> Instance:
        """Returns the instance of a list's entry. Its position names it, if it has no name or that of an earlier entry."""
        instance = self._by_given.get(offered[index]) or self.get(offered[index])
        return self._distinguish(instance, offered, index) if instance.is_abridged else instance

    def _distinguish(self, instance: Instance, offered: Sequence[str], index: int) -> Instance:
        given = instance.given
        earlier = (offered[place] for place in range(min(index, COMPARED_MAX)))
        if instance.name and not any(other != given and self.get(other).name == instance.name for other in earlier):
            return instance
        if placed := self._by_given.get((given, index)):
            return placed
        placed = Instance(given)
        placed.name = f"unnamed-{index + 1}"
        return self._keep((given, index), placed)

    def _keep(self, key: str | tuple[str, int], instance: Instance) -> Instance:
        has_room = len(self._by_given) < INSTANCES_MAX and len(instance.given) <= GIVEN_MAX
        return self._by_given.setdefault(key, instance) if has_room else instance

    def forget_idle(self) -> None:
        """Drops the instances without recent calls, from time to time."""
        now = monotonic()
        if now - self._swept_at >= SWEEP_INTERVAL:
            self._swept_at = now
            for given, instance in self._by_given.copy().items():
                if not instance.calls and now - instance.used_at >= IDLE_MAX:
                    self._by_given.pop(given, None)

    def avoid_next(self, instance: Instance) -> None:
        """Has the next choice of this caller, and that of the process, prefer another instance."""
        self._failure = failure = _Failure(self, instance, monotonic())
        _failures.set((failure, *self._failures_elsewhere())[:REMEMBERED_MAX])

    def take_avoided(self) -> list[Instance]:
        """Returns those instances once, the caller's first."""
        failures = [failure for failure in _failures.get() if failure.siblings is self]
        if failures:
            _failures.set(self._failures_elsewhere())
        if latest := self._failure:
            self._failure = None
            failures.append(latest)
        return [failure.instance for failure in failures if monotonic() - failure.at < RETRY_WITHIN]

    def _failures_elsewhere(self) -> tuple[_Failure, ...]:
        return tuple(failure for failure in _failures.get() if failure.siblings is not self)


class InstanceCall:
    """Observes a permit on behalf of the chosen instance. Only the permit refers to it, so both are dropped together."""

    def __init__(self, siblings: Instances, instance: Instance, subscription: Subscription | None) -> None:
        self._siblings, self._instance, self._subscription = siblings, instance, subscription
        self._key = object()
        self._inner: Call | None = None
        self._is_timed = self._is_overdue = self._has_failed = False
        self._began = instance.used_at = monotonic()
        instance.calls.add(self._key)
        self.set_resting(False)

    def __del__(self) -> None:
        self._leave()

    def set_resting(self, is_resting: bool) -> None:
        """A call becomes overdue only while it waits for the instance."""
        if self._subscription is None:
            return
        if is_resting and self._is_timed:
            self._is_timed = False
            self._is_overdue = self._subscription.on_time.pop(self._key, None) is None
        elif not (is_resting or self._is_timed or self._is_overdue or self._has_failed):
            self._is_timed = True
            self._subscription.time_call(self._key, self._instance.name)

    def inner_ended(self, call: Call) -> None:
        """Reports each failure of an inner guard, because any other would count towards a trip of the service."""
        if call[3] == EXCUSED:
            self.set_resting(True)
            self._has_failed = True
        elif call[0] in FAILURES:
            self.set_resting(True)
            self._record(call)
        elif call[0] != CANCELLED:
            self._inner = call

    def ended(self, call: Call) -> None:
        """Takes the guard's own outcome."""
        self._leave()
        if call[0] == CANCELLED and call[2] in LOSSES and not self._has_failed:
            self._record_loss(call)
            return
        if self._has_failed or call[0] in (*FAILURES, ABANDONED):
            self._siblings.avoid_next(self._instance)
        if self._inner and call[0] not in FAILURES:
            call = (self._inner[0], call[1], *self._inner[2:])
        if not self._has_failed and call[0] not in (CANCELLED, ABANDONED):
            self._record(call)

    def _leave(self) -> None:
        self._instance.calls.discard(self._key)
        self.set_resting(True)

    def _record_loss(self, call: Call) -> None:
        """An overtaken attempt counts as overdue, or the weights would never learn of a frozen instance."""
        instance, is_overtaken = self._instance, call[2] == OVERTAKEN
        if is_overtaken:
            instance.failures, instance.used_at = instance.failures + 1, monotonic()
        if self._subscription and (is_overtaken or self._is_overdue):
            if not self._is_overdue:
                self._subscription.report(instance.name, None)
            self._subscription.report(instance.name, (CANCELLED, call[1], None, SERVICE, ()), was_overdue=True)

    def _record(self, call: Call) -> None:
        instance, now = self._instance, monotonic()
        if call[0] in FAILURES:
            instance.failures, instance.used_at, self._has_failed = instance.failures + 1, now, True
        else:
            instance.failures = 0
        if self._subscription:
            # The guard's time includes a drill's delay, and ours the caller's work on a stream.
            took_us = None if call[1] is None else min(int((now - self._began) * 1e6), call[1] or CALL_US_MAX)
            self._subscription.report(instance.name, (call[0], took_us, *call[2:]), was_overdue=self._is_overdue)
            self._is_overdue = False


_failures: ContextVar[tuple[_Failure, ...]] = ContextVar("breakerd_failed_instances", default=())

FAILURES_MAX = 5
TRIAL_INTERVAL, RETRY_WITHIN, IDLE_MAX, SWEEP_INTERVAL = 5.0, 30.0, 120.0, 10.0  # Seconds.
TEST_INTERVAL, OUT_TEST_INTERVAL = 60.0, 5.0  # Seconds between an instance's tests. The agent paces one that is out.
INSTANCES_MAX, GIVEN_MAX = 10_000, 4_096  # The remembered instances of a service, and the characters of each.
COMPARED_MAX = 64  # The first entries of a list, with which later names are compared. It bounds the cost of a choice.
REMEMBERED_MAX = 8  # Services whose last failure a caller remembers.
