"""The rule that keeps a slow service from taking the last workers of a pool. `client/src/reserve.rs` is the reference.

It is pure: times are nanoseconds since any fixed moment.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

# Any other admission is a time: ask again when the pool changes, and at the latest then.
ALLOW, REJECT = 0, -1


class Usage(NamedTuple):
    """The use of a pool, without the call that asks or has just ended."""

    workers: int
    total: int  # The workers that all calls hold, those to this service, and those to this name.
    own: int
    endpoint: int
    waiting: int = 0  # The workers that wait for room, and those that do so for this service.
    own_waiting: int = 0
    scoped: int = 0  # Those of the latter in a request scope, and those that share it. Both include a call that asks again.
    parallel: int = 0

    def spare(self) -> int:
        """Returns the workers that would remain after one more call."""
        return max(self.workers - self.total - 1, 0)

    def has_room(self) -> bool:
        """Returns whether the usual share allows one more call."""
        return self.workers <= 1 or self.own <= SHARE * self.spare()

    def has_extended_room(self) -> bool:
        """Returns whether the larger share does."""
        return self.spare() >= 2 and self.own <= EXTENDED_SHARE * self.spare()

    def alone(self) -> Usage:
        """Leaves out the calls to other services."""
        return self._replace(total=self.own)

    def with_one_more(self) -> Usage:
        """Adds a call to another name of the service."""
        return self._replace(total=self.total + 1, own=self.own + 1)


@dataclass(slots=True)
class _Shortage:
    since: int
    last_sent: int

    def probe_due(self, patience: int) -> int:
        return self.last_sent + max(self.last_sent - self.since, patience * 2)


@dataclass(slots=True)
class _Queue:
    since: int
    peak: int = 0
    settles_at: int = 0
    gap_min: int = 0
    early: int | None = None


@dataclass(slots=True)
class Endpoint:
    """What one pool knows about one name."""

    recent: int = 0  # The moving average of the latest durations.
    prompt_at: int | None = None  # When it last answered in time.
    suspect_until: int = 0  # Until when it counts as having a call in flight, because it has been slow.
    is_extended: bool = False  # Whether the larger share applies, because it answers in time during a shortage.
    is_rejected: bool = False  # Whether a call has been rejected since it last answered in time.
    shortage: _Shortage | None = None


@dataclass(slots=True)
class Reserve:
    """What one pool knows about one service, with all names below it."""

    is_task_queue: bool = False
    samples: int = 0  # The answers in the two means: of the latency, and of the share that ended during a shortage.
    usual: int = 0
    usual_shortage: float = 0.0
    next_sample_at: int = 0
    first_until: int = 0  # When the latest of the first samples ended. Calls that began earlier count too.
    agent_due: int | None = None  # Until when calls wait for the agent's first reply; 0 once it has come.
    has_hung: bool = False  # Whether the latest call was slow and got no answer.
    is_fan_out: bool = False
    queue: _Queue | None = None
    prompt_at: tuple[int | None, int | None] = (None, None)  # Of the last two names that answered in time, the latest first.
    shortage: _Shortage | None = None

    def learned(self) -> tuple[int, int, int]:
        """Returns the samples, the usual latency in microseconds, and the usual shortage in parts per million."""
        return self.samples, self.usual // 1000, int(self.usual_shortage * MILLION + 0.5)

    def adopt(self, samples: int, latency_us: int, shortage_ppm: int) -> None:
        """Takes what the agent knows, if this is its first reply and it knows more."""
        if self.agent_due != 0 and samples > self.samples:
            self.samples = min(samples, SAMPLES_MAX)
            self.usual, self.usual_shortage = latency_us * 1000, shortage_ppm / MILLION
            self.first_until = 0
        self.agent_due = 0

    def awaits_agent(self, now: int, usage: Usage) -> int | None:
        """Returns until when a call waits for that reply. This comes before `admit`, in any mode."""
        if self.samples or usage.has_room():
            return None
        if self.agent_due is None:
            self.agent_due = now + AGENT_WAIT
        return self.agent_due if now < self.agent_due else None

    def admit(self, endpoint: Endpoint, now: int, usage: Usage) -> int:
        """Decides a call."""
        patience = self.patience()
        is_overdue = self.shortage is not None and now >= self.shortage.since + patience
        unscoped = max(usage.own_waiting - usage.scoped, 0)
        width = usage.own + unscoped + max(usage.parallel - 1, 0)
        queue = self._track_queue(endpoint, now, usage, unscoped, width)
        is_only_name = usage.own == usage.endpoint and not self._has_sibling(endpoint, now)
        has_settled = queue.settles_at <= min(now, queue.since + patience) if queue.peak else not usage.scoped
        is_parallel = usage.parallel > 0 and width - unscoped >= usage.workers
        is_wide = width >= usage.workers and ((is_only_name and now < queue.since + self.slow()) or has_settled or is_parallel)
        self.is_fan_out = (is_wide and not is_overdue) or (self.is_fan_out and not usage.alone().has_room())
        has_answered = self._is_answering(endpoint, now) and (endpoint.prompt_at or 0) > queue.since + self.slow()
        if (queue.peak or usage.scoped) and usage.own + usage.own_waiting >= usage.workers and has_answered:
            return ALLOW
        if usage.total + usage.waiting >= usage.workers:
            usage = usage.alone()
        is_busy = usage.endpoint > 0 or (usage.own > 0 and now < endpoint.suspect_until)
        if now < endpoint.suspect_until:
            usage = usage._replace(own=max(usage.own, 1))
        strict = usage.with_one_more() if is_busy and self._leaves_one(endpoint, now) else usage
        may_extend = endpoint.is_extended or not is_busy
        if strict.has_room() or self._may_fill(endpoint) or (may_extend and strict.has_extended_room()):
            return ALLOW
        endpoint.shortage = shared = endpoint.shortage or _Shortage(now, now)
        if not usage.has_room():
            self.shortage = shared = self.shortage or _Shortage(now, now)
        since = min(endpoint.shortage.since, shared.since)
        deadline = since + patience
        if now < deadline:
            if usage.own + usage.own_waiting >= usage.workers:
                queue.early = usage.own_waiting if now < queue.since + SLOW_MIN else queue.early or 0
            return queue.settles_at if now < queue.settles_at < deadline else deadline
        early, queue.early = queue.early, None
        if early is not None and (early * 2 > usage.own_waiting or not self._protects_sibling(endpoint, now, usage, since)):
            self.is_fan_out = True
            if self._may_fill(endpoint):
                return ALLOW
        endpoint.is_extended = False
        if strict.has_extended_room() and now >= max(endpoint.shortage.probe_due(patience), shared.probe_due(patience)):
            return ALLOW
        self.next_sample_at = now + LEARNING_PAUSE
        endpoint.is_rejected = True
        return REJECT

    def record_sent(self, endpoint: Endpoint, now: int) -> None:
        """Records that the breaker has allowed the call too. It matters only during a shortage."""
        for shortage in (self.shortage, endpoint.shortage):
            if shortage:
                shortage.last_sent = now

    def record_end(self, endpoint: Endpoint, now: int, usage: Usage, took: int, *, is_answer: bool) -> bool:
        """Records the end of a call that was not cancelled. Returns whether it ended in time."""
        self.is_fan_out = self.is_fan_out and not usage.alone().has_room()
        is_short = self.shortage is not None or not usage.has_room()
        fills_pool = is_short and not self.is_fan_out and not (self.queue and self.queue.peak)
        is_first = is_answer and self.samples < FIRST_SAMPLES and self.next_sample_at <= now + SAMPLE_EVERY
        if is_first:
            self.first_until = now
        if is_first or (is_answer and max(now - took, 0) < self.first_until):
            self._learn(now, took, fills_pool)
        slow = self.slow()
        endpoint.recent = (endpoint.recent * 7 + min(took, slow * 4)) // 8
        self.has_hung = not is_answer and took > slow
        is_excused = self.is_task_queue and is_answer
        is_slow = not is_excused and (self.has_hung or endpoint.recent > slow)
        if is_answer and now >= self.next_sample_at and not (is_slow and is_short):
            self._learn(now, min(took, slow), fills_pool)
        endpoint.suspect_until = now + took if is_slow else 0
        is_in_time = is_excused or (not is_slow and took <= slow)
        if is_in_time:
            endpoint.is_extended = is_short or endpoint.shortage is not None
            self.shortage = endpoint.shortage = None
            endpoint.is_rejected = False
            self.prompt_at, endpoint.prompt_at = (now, self._sibling_prompt_at(endpoint)), now
        elif is_slow and endpoint.prompt_at in self.prompt_at:
            self.prompt_at = (self._sibling_prompt_at(endpoint), None)
        return is_in_time

    def slow(self) -> int:
        """Returns the duration beyond which a call is slow."""
        return max(self.usual * SLOW_FACTOR, SLOW_MIN)

    def patience(self) -> int:
        """Returns how long calls wait for an answer in time."""
        return max(self.usual * PATIENCE_FACTOR, TASK_PATIENCE if self.is_task_queue else PATIENCE_MIN)

    def _track_queue(self, endpoint: Endpoint, now: int, usage: Usage, unscoped: int, width: int) -> _Queue:
        if self.queue is None or (usage.own < usage.workers and not (usage.own_waiting or self.shortage or endpoint.shortage)):
            self.queue = _Queue(now)
        queue = self.queue
        if unscoped and width >= usage.workers and width > queue.peak:
            gap = (now - queue.since + BURST_MIN) // unscoped
            queue.gap_min = min(queue.gap_min, gap) if queue.peak else gap
            quiet_at, delayed = now + gap * QUIET_GAPS, queue.settles_at + queue.gap_min * GAPS_PER_CALL * (width - queue.peak)
            queue.peak, queue.settles_at = width, min(quiet_at, delayed) if queue.peak else quiet_at
        return queue

    def _may_fill(self, endpoint: Endpoint) -> bool:
        has_backlog = self.is_task_queue and endpoint.is_extended
        fans_out = self.is_fan_out and not endpoint.is_rejected
        return not self.has_hung and (self.samples == 0 or self.usual_shortage > USUALLY or fans_out or has_backlog)

    def _protects_sibling(self, endpoint: Endpoint, now: int, usage: Usage, since: int) -> bool:
        has_answered = (self._sibling_prompt_at(endpoint) or 0) > since + self.slow()
        return self._has_sibling(endpoint, now) and (has_answered or usage.own == usage.endpoint)

    def _leaves_one(self, endpoint: Endpoint, now: int) -> bool:
        return not self._is_answering(endpoint, now) and self._has_sibling(endpoint, now)

    def _is_answering(self, endpoint: Endpoint, now: int) -> bool:
        return endpoint.is_extended and _is_within(endpoint.prompt_at, self.slow(), now)

    def _has_sibling(self, endpoint: Endpoint, now: int) -> bool:
        return _is_within(self._sibling_prompt_at(endpoint), PROMPT_FOR, now)

    def _sibling_prompt_at(self, endpoint: Endpoint) -> int | None:
        return self.prompt_at[self.prompt_at[0] == endpoint.prompt_at]

    def _learn(self, now: int, took: int, is_short: bool) -> None:
        self.samples = min(self.samples + 1, SAMPLES_MAX)
        self.usual = (self.usual * (self.samples - 1) + took) // self.samples
        self.usual_shortage += (is_short - self.usual_shortage) / self.samples
        self.next_sample_at = now + SAMPLE_EVERY


def _is_within(then: int | None, period: int, now: int) -> bool:
    return then is not None and now < then + period


# The reference explains these.
SHARE, EXTENDED_SHARE = 3, 7
USUALLY = 1 / 3
PATIENCE_MIN, PATIENCE_FACTOR = 750_000_000, 4
BURST_MIN, QUIET_GAPS, GAPS_PER_CALL = 20_000_000, 20, 3
TASK_PATIENCE = 10_000_000_000
AGENT_WAIT = 250_000_000
PROMPT_FOR = 60_000_000_000
SLOW_MIN, SLOW_FACTOR = 100_000_000, 3
SAMPLE_EVERY, SAMPLES_MAX, FIRST_SAMPLES = 100_000_000, 3_000, 20
LEARNING_PAUSE = 10_000_000_000
MILLION = 1_000_000
