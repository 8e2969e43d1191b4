"""A client's queues of waiting calls, and their reports. "Waiting calls" in `agent/docs/internals/lines.md` specifies them."""

import itertools
import math
import random
import weakref
from collections import OrderedDict
from time import monotonic
from typing import Literal

from ..base.alarms import Alarm
from ..base.names import SERVICES_MAX
from ..base.wire import JOB_WAIT_US, QUEUE_REPORT, pack
from ..pool.pool import lock
from ..pool.slots import HeldSlot
from ..rejected import Rejected

Refuser = Literal["agent", "reserve", "other"]  # Decides which report counts the rejection.
Key = tuple[str, bool]  # A queue's name, and whether its calls are jobs.


class Refusal:
    """Why an attempt was refused. It keeps no traceback, and so no caller's data."""

    def __init__(self, rejected: Rejected, by: Refuser) -> None:
        self.by = by
        self.code = rejected.code
        self.service, self.would_wait = rejected.service, rejected._would_wait
        self.retry_after = rejected.retry_after
        self._at = monotonic()
        self._fields = (rejected.service, rejected.state, rejected.reason, rejected.evidence)

    def is_hang(self) -> bool:
        """Returns whether a hang has outlasted the patience, so that only jobs wait."""
        return not self.would_wait and (self.by == "reserve" or self.code == "pool_full")

    def is_pause(self) -> bool:
        """Returns whether even a call without a wait would wait through this."""
        return self.would_wait or self.code == "calls_overdue"

    def rejection(self) -> Rejected:
        """Returns a new exception with a current retry hint."""
        retry_after = self.retry_after and max(self._at + self.retry_after - monotonic(), 0.0)
        rejected = Rejected(*self._fields, retry_after, code=self.code)
        rejected.is_drill = self.code == "drill"
        return rejected


class Lane:
    """Calls that make their attempts in order. Its methods need `lock`."""

    refusal: Refusal  # The latest. A lane with calls has one.

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.calls: OrderedDict[Alarm, float] = OrderedDict()  # Each with the end of its wait.
        self.due = 0.0  # When the first call makes its next attempt.
        self._moved_at = self._unguarded_since = 0.0
        self._unguarded = 0

    def head(self) -> Alarm | None:
        """Returns the first call."""
        return next(iter(self.calls), None)

    def note_refusal(self, refusal: Refusal) -> None:
        """Schedules the next attempt after a refused one."""
        now, self.refusal = monotonic(), refusal
        if not self.calls:
            self._moved_at = now
        if not self.calls or refusal.code not in ("max_concurrent", "pool_full"):
            self._unguarded = 0
        pause = min((now - self._moved_at) / 4, PAUSE_MAX) * random.SystemRandom().uniform(0.75, 1)
        self.due = now + max(min(pause, refusal.retry_after or math.inf), PAUSE_MIN)

    def note_grant(self, *, is_guarded: bool) -> None:
        """Schedules the next attempt after an allowed one. Without an agent, nothing else prevents a burst."""
        self._moved_at = monotonic()
        self._unguarded = 0 if is_guarded else self._unguarded + 1
        if self._unguarded <= 1:
            self._unguarded_since = self._moved_at
        self.due = self._unguarded_since + RELEASE_TIME * math.log1p(self._unguarded / RELEASE_CALLS)


class Queue:
    """The calls that wait for one name, which are either all jobs or none. Its methods need `lock`."""

    def __init__(self, path: str, wait_us: int) -> None:
        self.key = _key(path, wait_us)
        self.calls: set[Alarm] = set()  # Those of all lanes.
        self.rejected = 0  # This and the next are since the last report.
        self.has_arrivals = False
        self.report_due = 0.0
        self._reported_calls = 0
        self._header = QUEUE_REPORT + pack("tn", path, wait_us)
        self._main_lane = Lane(self)
        self._inner_lanes: weakref.WeakKeyDictionary[HeldSlot, Lane] = weakref.WeakKeyDictionary()

    def lane(self, slot: HeldSlot | None) -> Lane:
        """The calls inside a guard with a slot have their own lane, because the others may wait for that slot."""
        return self._main_lane if slot is None else self._inner_lanes.setdefault(slot, Lane(self))

    def has_changed(self) -> bool:
        """Returns whether the agent's counts are out of date."""
        return self.rejected > 0 or len(self.calls) != self._reported_calls

    def report(self, now: float) -> bytes:
        """Returns the encoded report, and starts the next period."""
        report = self._header + pack("nn", len(self.calls), self.rejected)
        self._reported_calls, self.rejected, self.has_arrivals = len(self.calls), 0, False
        self.report_due = now + REPORT_INTERVAL
        return report


class Queues:
    """All queues of a client. An empty one stays while calls arrive, because the agent must know of such callers."""

    def __init__(self) -> None:
        self.active: OrderedDict[Key, Queue] = OrderedDict()  # In the order of their last reports.
        self._touched: dict[Key, None] = {}  # Those that may need a report before it is due.
        self.closings = 0  # A call stops waiting when this changes.
        self._calls = 0
        self._due_at = 0.0

    def arrive(self, path: str, wait_us: int, slot: HeldSlot | None) -> Lane:
        """Notes a call, and returns its lane. This needs `lock`."""
        key = _key(path, wait_us)
        queue = self.active.get(key)
        if queue is None:
            if len(self.active) >= SERVICES_MAX:
                self.active.pop(next((name for name, each in self.active.items() if not each.calls), key), None)
            queue = self.active[key] = Queue(path, wait_us)
            self._touched[key], self._due_at = None, 0.0
        queue.has_arrivals, lane = True, queue.lane(slot)
        # A task whose loop no longer runs cannot leave by itself.
        while lane.calls and (head := lane.head()) and (head.is_orphaned() or lane.calls[head] < monotonic()):
            self.leave(lane, head)
        return lane

    def join(self, lane: Lane, call: Alarm, until: float) -> bool:
        """Appends a call. Returns False if too many are waiting. This needs `lock`."""
        if self._calls >= CALLS_MAX:
            return False
        lane.calls[call] = until
        lane.queue.calls.add(call)
        self._touched[lane.queue.key] = None
        self._calls += 1
        return True

    def leave(self, lane: Lane, call: Alarm) -> None:
        """Removes a call if it is there, and wakes a new first one."""
        with lock[0]:
            was_head = lane.head() is call
            self._calls -= lane.calls.pop(call, None) is not None
            lane.queue.calls.discard(call)
            self._touched[lane.queue.key] = None
            if was_head and (head := lane.head()):
                head.ring()

    def count_rejection(self, lane: Lane) -> None:
        """Counts a call whose wait has ended without a permit. This needs `lock`."""
        lane.queue.rejected += 1
        self._touched[lane.queue.key] = None

    def end_waits(self) -> None:
        """Has the calls with a wait rejected, including those in their first attempt."""
        with lock[0]:
            self.closings += 1
            for call in [call for queue in self.active.values() for call in queue.calls]:
                call.ring()

    def has_calls(self) -> bool:
        """Returns whether any call waits."""
        return self._calls > 0

    def connected(self) -> None:
        """Notes a new connection, which needs all reports."""
        with lock[0]:
            self._touched, self._due_at = dict.fromkeys(self.active), 0.0
            for queue in self.active.values():
                queue.report_due = 0.0

    def due_at(self) -> float:
        """Returns when `reports` may next have any. While calls wait, changes are polled."""
        if not self.active:
            return math.inf
        with lock[0]:
            first = next(iter(self.active.values()), None)
            return self._due_at if self._calls or self._touched or not first else max(first.report_due, self._due_at)

    def reports(self, *, is_urgent: bool) -> list[bytes]:
        """Returns the encoded reports that are due, and drops idle queues."""
        if not self.active or (monotonic() < self._due_at and not is_urgent):
            return []
        with lock[0]:
            now, reports = monotonic(), []
            self._due_at = now + CHANGE_INTERVAL
            keys, self._touched = self._touched, {}
            keys |= dict.fromkeys(itertools.takewhile(lambda key: now >= self.active[key].report_due, self.active))
            for queue in filter(None, map(self.active.get, keys)):
                is_due = now >= queue.report_due
                if queue.has_changed() or (is_due and (queue.calls or queue.has_arrivals)):
                    reports.append(queue.report(now))
                    self.active.move_to_end(queue.key)
                elif is_due:
                    del self.active[queue.key]
            return reports


def _key(path: str, wait_us: int) -> Key:
    return path, wait_us > JOB_WAIT_US


CALLS_MAX = 100_000
# Times in seconds.
PAUSE_MIN, PAUSE_MAX = 0.001, 0.1
RELEASE_TIME, RELEASE_CALLS = 0.5, 10
REPORT_INTERVAL, CHANGE_INTERVAL = 1.0, 0.1
