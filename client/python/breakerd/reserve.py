"""The rule that keeps a slow service from taking the last workers of a pool. `client/src/reserve.rs` is the reference.

It is pure: times are nanoseconds since any fixed moment.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

# Any other admission is a time: ask again when a call of the pool ends, and at the latest then.
ALLOW, REJECT = 0, -1


class Usage(NamedTuple):
    """The use of a pool, without the call that asks or has just ended."""

    workers: int
    total: int  # The calls in flight to all services.
    own: int

    def spare(self) -> int:
        """Returns the workers that would remain after one more call."""
        return max(self.workers - self.total - 1, 0)

    def has_room(self) -> bool:
        """Returns whether the usual share allows one more call."""
        return self.workers <= 1 or self.own <= SHARE * self.spare()

    def has_extended_room(self) -> bool:
        """Returns whether the larger share does."""
        return self.spare() >= 2 and self.own <= EXTENDED_SHARE * self.spare()


@dataclass(slots=True)
class _Shortage:
    since: int
    last_sent: int


@dataclass(slots=True)
class Reserve:
    """What one pool knows about one service."""

    samples: int = 0  # The answers in the two means: of the latency, and of the share that ended during a shortage.
    usual: int = 0
    usual_shortage: float = 0.0
    next_sample_at: int = 0
    recent: int = 0  # The moving average of the latest durations.
    has_hung: bool = False  # Whether the latest call was slow and got no answer.
    suspect_until: int = 0  # Until when even the service's only call does not get the last worker.
    is_extended: bool = False  # Whether the larger share applies, because the service answers in time during a shortage.
    shortage: _Shortage | None = None

    def admit(self, now: int, usage: Usage) -> int:
        """Decides a call. While `max(own, 1) <= 3 * spare`, it allows the call and changes nothing."""
        if now < self.suspect_until:
            usage = usage._replace(own=max(usage.own, 1))
        may_fill = not self.has_hung and (self.samples == 0 or self.usual_shortage > USUALLY)
        if usage.has_room() or may_fill or (self.is_extended and usage.has_extended_room()):
            return ALLOW
        patience = max(self.usual * PATIENCE_FACTOR, PATIENCE_MIN)
        self.shortage = shortage = self.shortage or _Shortage(now, now)
        if now < shortage.since + patience:
            return shortage.since + patience
        self.is_extended = False
        if usage.has_extended_room() and now >= shortage.last_sent + max(shortage.last_sent - shortage.since, patience * 2):
            return ALLOW
        self.next_sample_at = now + LEARNING_PAUSE
        return REJECT

    def record_sent(self, now: int) -> None:
        """Records that the breaker has allowed the call too. It matters only during a shortage."""
        if shortage := self.shortage:
            shortage.last_sent = now

    def record_end(self, now: int, usage: Usage, took: int, *, is_answer: bool) -> bool:
        """Records the end of a call that was not cancelled. Returns whether the service responds in time."""
        is_short = self.shortage is not None or not usage.has_room()
        is_new = self.samples < FIRST_SAMPLES and self.next_sample_at <= now + SAMPLE_EVERY
        if is_answer and is_new:
            self._learn(now, took, is_short)
        slow = max(self.usual * SLOW_FACTOR, SLOW_MIN)
        self.recent = (self.recent * 7 + min(took, slow * 4)) // 8
        self.has_hung = not is_answer and took > slow
        is_in_time = not self.has_hung and self.recent <= slow
        if is_answer and now >= self.next_sample_at and (is_in_time or not is_short):
            self._learn(now, min(took, slow), is_short)
        self.suspect_until = 0 if is_in_time else now + took
        if is_in_time:
            self.shortage, self.is_extended = None, is_short
        return is_in_time

    def _learn(self, now: int, took: int, is_short: bool) -> None:
        self.samples = min(self.samples + 1, SAMPLES_MAX)
        self.usual = (self.usual * (self.samples - 1) + took) // self.samples
        self.usual_shortage += (is_short - self.usual_shortage) / self.samples
        self.next_sample_at = now + SAMPLE_EVERY


# The reference explains these.
SHARE, EXTENDED_SHARE = 3, 7
USUALLY = 1 / 3
PATIENCE_MIN, PATIENCE_FACTOR = 750_000_000, 4
SLOW_MIN, SLOW_FACTOR = 100_000_000, 3
SAMPLE_EVERY, SAMPLES_MAX, FIRST_SAMPLES = 100_000_000, 3_000, 20
LEARNING_PAUSE = 10_000_000_000
