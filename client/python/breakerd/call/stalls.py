"""Tells a stream that stalls from one that is only quiet. `agent/docs/internals/lines.md` has the rule."""

import math
import weakref
from contextlib import suppress
from time import monotonic

from ..base.names import SERVICES_MAX
from .habits import Habits

TROUBLE_LASTS = 600.0  # Seconds.
RECOVERED_AFTER = 3  # Successes in a row of streams that have kept their permits.
FLOWING_AFTER = 1.0  # Seconds from a stream's first data. Later data shows that its service gets past a greeting.
WAIT_MIN = 0.005  # Seconds. A timeout that ends a shorter wait had run out before the read.


class History:
    """What a client knows about the streams of one name."""

    def __init__(self) -> None:
        self.habits = Habits(monotonic())
        self.overdue: weakref.WeakSet[Waits] = weakref.WeakSet()  # The name stalls while there are any.
        # The latest start of a stream that has got its first data, and of one that has flowed or finished.
        self.answered = self.flowed = -math.inf
        self._troubled_until, self._recoveries = -math.inf, 0

    @property
    def is_troubled(self) -> bool:
        """Whether a stream has recently stalled, or a guard around one has failed."""
        return monotonic() < self._troubled_until and self._recoveries < RECOVERED_AFTER

    def note_trouble(self) -> None:
        """One of those has happened."""
        self._troubled_until, self._recoveries = monotonic() + TROUBLE_LASTS, 0

    def note_recovery(self) -> None:
        """A stream that kept its permit has succeeded. The agent would take a whole ramp of kept permits for a hang."""
        self._recoveries += 1


class Histories:
    """A client's histories, by name."""

    def __init__(self) -> None:
        self._by_path: dict[str, History] = {}

    def of(self, path: str) -> History:
        """Returns the history of a name."""
        history = self._by_path.get(path) or self._by_path.setdefault(path, History())
        if len(self._by_path) > SERVICES_MAX:
            # Another thread may change it meanwhile.
            with suppress(KeyError, RuntimeError):
                del self._by_path[next(iter(self._by_path))]
        return history


class Waits:
    """The time that the reader of one stream spends in its reads. It teaches the name's habits."""

    __slots__ = ("__weakref__", "_asked_at", "_earlier", "_first_at", "began", "heard_at", "history")

    def __init__(self, history: History) -> None:
        self.history = history
        self.began = self.heard_at = monotonic()
        self._first_at: float | None = None
        self._asked_at: float | None = None
        self._earlier = 0.0  # The seconds of the reads that were cancelled since the last data.

    @property
    def has_data(self) -> bool:
        """Whether the reader has got any."""
        return self._first_at is not None

    @property
    def is_waiting(self) -> bool:
        """Whether the reader is in a read."""
        return self._asked_at is not None

    @property
    def is_unanswered(self) -> bool:
        """Whether the latest read has brought nothing so far."""
        return self.is_waiting or self._earlier > 0

    def seconds(self) -> float:
        """Returns the wait since the last data."""
        asked_at = self._asked_at
        return self._earlier + (0 if asked_at is None else monotonic() - asked_at)

    def ask(self) -> None:
        """A read begins."""
        if self._asked_at is None:
            self._asked_at = monotonic()

    def suspend(self) -> None:
        """A read is cancelled, and another may continue its wait."""
        self._asked_at, self._earlier = None, self.seconds()

    def hear(self) -> None:
        """Data has arrived."""
        history, wait = self.history, self.seconds()
        self._asked_at, self._earlier, self.heard_at = None, 0.0, monotonic()
        if self._first_at is None:
            self._first_at = self.heard_at
            history.habits.first_data(self.heard_at, wait)
            history.answered = max(history.answered, self.began)
            return
        history.habits.pause(wait)
        if self.heard_at - self._first_at >= FLOWING_AFTER:
            history.flowed = max(history.flowed, self.began)

    def finish(self) -> None:
        """The stream has reached its end, or is closed between two reads."""
        history = self.history
        if self.has_data:
            history.habits.pause(self.seconds())
            history.habits.finished()
            history.flowed = max(history.flowed, self.began)
        else:
            history.habits.quiet(self.seconds())

    def give_up(self, *, is_timeout: bool) -> bool:
        """The caller gives up in a read. Returns whether that is a stall."""
        habits, wait = self.history.habits, self.seconds()
        if self.can_stall() and (self._is_long() or (is_timeout and not self.has_data and wait >= WAIT_MIN)):
            self.history.note_trouble()
            return True
        if not self.has_data:
            habits.quiet(wait)
        habits.interrupted()
        return False

    def can_stall(self) -> bool:
        """Returns whether a silence would be unusual for the name."""
        habits = self.history.habits
        habits.expire(monotonic())
        return habits.ends_by_itself if self.has_data else habits.is_prompt

    def review(self, *, is_reported: bool) -> bool:
        """Returns whether the stream is in flight, and notes whether it makes its name stall."""
        history = self.history
        is_overtaken = (history.flowed if self.has_data else history.answered) > self.began and not history.is_troubled
        is_suspect = self.is_waiting and not (is_reported or is_overtaken) and self.can_stall()
        if is_suspect and self._is_long():
            history.overdue.add(self)
            return True
        history.overdue.discard(self)
        return is_suspect and not self.has_data and bool(history.overdue)

    def _is_long(self) -> bool:
        habits = self.history.habits
        return self.seconds() > (habits.long_silence if self.has_data else habits.patience)
