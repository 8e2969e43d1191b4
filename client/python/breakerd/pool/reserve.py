"""The rule that keeps a slow service from taking the last workers of a pool. `client/src/reserve.rs` is the reference.

It is pure: times are nanoseconds since any fixed moment.
"""

from dataclasses import dataclass, field
from typing import Literal, NamedTuple

# Any other admission is a time: ask again when the pool changes, and at the latest then.
ALLOW, REJECT = 0, -1

# What is known of the program that makes a call.
type Role = Literal["server", "job", "unknown"]


class Usage(NamedTuple):
    """The use of a pool by all requests but the one whose call asks. A call without a scope is a request of its own."""

    workers: int
    total: int  # The requests with a call in flight: to any service, to this one, and to this name.
    own: int
    endpoint: int
    waiting: int = 0  # Those whose calls all wait for room: for any service, and for this one.
    own_waiting: int = 0
    scoped: int = 0  # How many of `own` and of `own_waiting` are scopes.
    scoped_waiting: int = 0
    parallel: int = 0  # The calls in flight to this name beyond one for each request; 0 if the size is a server's.
    is_scoped: bool = False  # Whether the call is in a scope, and whether its request has a call in flight to this name.
    has_call: bool = False
    has_pool: bool = False  # Whether the service states its own pool, which then counts its connections.

    def spare(self) -> int:
        """Returns the workers that would remain after one more request."""
        return max(self.workers - self.total - 1, 0)

    def has_room(self) -> bool:
        """Returns whether the usual share allows one more request."""
        return self.workers <= 1 or self.own <= SHARE * self.spare()

    def has_extended_room(self) -> bool:
        """Returns whether the larger share does."""
        return self.spare() >= 2 and self.own <= EXTENDED_SHARE * self.spare()

    def alone(self) -> Usage:
        """Leaves out the calls to other services."""
        return self._replace(total=self.own)

    def with_more(self, held: int) -> Usage:
        """Adds held workers to the service."""
        return self._replace(total=self.total + held, own=self.own + held)

    def is_crowded(self) -> bool:
        """Returns whether the service has more requests than there are workers, with the one that asks."""
        return self.own + self.own_waiting >= self.workers

    def is_wide(self) -> bool:
        """Returns whether the call is in a scope, and the name's parallel calls make the calls outnumber the workers."""
        return self.is_scoped and self.parallel > 0 and self.own + self.own_waiting + self.parallel >= self.workers

    def unscoped_waiting(self) -> int:
        """Returns the service's waiting calls without a scope."""
        return self.own_waiting - self.scoped_waiting

    def without_background(self) -> Usage:
        """In a crowd, a scope counts only scopes. The other calls must neither hold it back nor lift its reserve."""
        if not (self.is_scoped and self.is_crowded()):
            return self
        return self._replace(
            total=self.total - (self.own - self.scoped),
            own=self.scoped,
            endpoint=min(self.endpoint, self.scoped),
            waiting=max(self.waiting - self.unscoped_waiting(), 0),
            own_waiting=self.scoped_waiting,
        )

    def may_hold_connections(self) -> bool:
        """Returns whether the name has parallel calls that may hold connections which were stated as workers."""
        return self.parallel > 0 and not self.has_pool

    def with_parallel_calls(self) -> Usage:
        """Counts the name's parallel calls as connections, with as many for the request that asks, while they fit the pool."""
        calls = self.parallel + self.parallel // max(self.endpoint, 1)
        return self.with_more(calls) if calls and self.own + self.parallel < self.workers else self


@dataclass(slots=True)
class _Shortage:
    since: int
    last_sent: int
    ends_at: int | None = None  # When it ends, unless a call lacks room before then.

    def lasts(self, now: int) -> bool:
        return self.ends_at is None or now < self.ends_at

    def probe_due(self, late: int) -> int:
        return self.last_sent + max(self.last_sent - self.since, late * 2)


@dataclass(slots=True)
class _Queue:
    since: int
    peak: int = 0
    settles_at: int = 0
    gap_min: int = 0

    def follow(self, now: int, usage: Usage) -> None:
        waiting = usage.unscoped_waiting()
        width = usage.own + waiting
        if waiting and width >= usage.workers and width > self.peak:
            gap = (now - self.since + BURST_MIN) // waiting
            self.gap_min = min(self.gap_min, gap) if self.peak else gap
            quiet_at, delayed = now + gap * QUIET_GAPS, self.settles_at + self.gap_min * GAPS_PER_CALL * (width - self.peak)
            self.peak, self.settles_at = width, min(quiet_at, delayed) if self.peak else quiet_at

    def has_settled(self, now: int, usage: Usage, within: int) -> bool:
        return self.peak > 0 and usage.unscoped_waiting() > 0 and self.settles_at <= min(now, self.since + within)


@dataclass(slots=True)
class _Crowd:
    is_overtaken: bool = False  # Whether a sibling has answered in time while the name waited.
    is_fan_out: bool = False


@dataclass(slots=True)
class Endpoint:
    """What one pool knows about one name."""

    recent: int = 0  # The moving average of the latest durations.
    prompt_at: int | None = None  # When it last answered in time.
    suspect_until: int = 0  # Until when it counts as having a call in flight, because it has been slow.
    is_extended: bool = False  # Whether the larger share applies, because it answers in time during a shortage.
    is_rejected: bool = False  # Whether a call has been rejected since it last answered in time.
    answered_at: int = 0  # When it last answered at any speed, and until when that shows it answering through a shortage.
    answering_until: int = 0
    answer_due: int | None = None  # Until when calls wait for its next answer.
    shortage: _Shortage | None = None
    crowds: dict[bool, _Crowd] = field(default_factory=dict)  # By whether the calls have a scope.

    def review_crowds(self, usage: Usage) -> None:
        """Ends the crowds once the service has room, and the name's wait is over."""
        if self.crowds and usage.alone().has_room() and not (usage.own_waiting or self.shortage):
            self.crowds.clear()

    def awaits_answer(self, now: int, requests: Usage) -> int | None:
        """Returns until when a call waits for the name's next answer, if the waiting requests fit the share."""
        if self.is_rejected or not requests.with_more(requests.own_waiting).has_room():
            return None
        self.answer_due = self.answer_due or now + SILENCE_MAX
        return self.answer_due if now < self.answer_due else None

    def as_suspect(self, now: int, usage: Usage) -> Usage:
        """Counts a call in flight for a name that has just been slow."""
        return usage._replace(own=max(usage.own, 1)) if now < self.suspect_until else usage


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
    first_call_at: int | None = None  # With the next, whether the share filled at once, as when a batch job starts.
    has_filled_at_once: bool = False
    hang_until: int = 0  # Until when the patience is spent, and when a wait last ended without room.
    rejected_at: int = 0
    has_hung: bool = False  # Whether the latest call was slow and got no answer.
    fan_out_until: int = 0  # Until when a slow fan-out in scopes may exceed the share.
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
        self._follow_start(now, usage)
        if self.samples or usage.has_call or usage.has_room():
            return None
        if self.agent_due is None:
            self.agent_due = now + AGENT_WAIT
        return self.agent_due if now < self.agent_due else None

    def admit(self, endpoint: Endpoint, now: int, usage: Usage, role: Role) -> int:
        """Decides a call."""
        self._follow_start(now, usage)
        # Its request holds a worker already.
        if usage.has_call:
            return ALLOW
        queue = self._follow_queue(endpoint, now, usage)
        usage = usage.without_background()
        # A reserve would only slow down a batch job or a crowd.
        role = "server" if role == "unknown" and usage.is_scoped else role
        if self._passes_in_crowd(endpoint, now, usage, queue) or self._may_fill(endpoint, now, role):
            return ALLOW
        # Parallel calls that are slow but answered do not hang, so the wait begins again.
        if self._passes_as_slow_fan_out(endpoint, now, usage):
            self.shortage = endpoint.shortage = None
            return ALLOW
        # Within its share, it leaves workers to the others.
        requests, usage = usage, self._count(endpoint, now, usage)
        strict, may_extend = self._share(endpoint, now, usage)
        if strict.has_room() or (may_extend and strict.has_extended_room()):
            return ALLOW
        # If only parallel calls are in its way, their first answer shows that they are not locked.
        if usage.own > requests.own and (until := endpoint.awaits_answer(now, requests)):
            return until
        # A pause costs no call.
        shortages = self._begin_shortage(endpoint, now, usage)
        since = min(of.since for of in shortages)
        deadline = self._deadline(endpoint, now, since)
        if now < deadline:
            return queue.settles_at if now < queue.settles_at < deadline else deadline
        # A probe notices a recovery while the earlier calls are stuck. The calls that have waited must not all become one.
        endpoint.is_extended &= _is_within(endpoint.prompt_at, self.slow(), now)
        probe_due = max(since + self.patience() + self._late(), *(of.probe_due(self._late()) for of in shortages))
        if strict.has_extended_room() and now >= probe_due:
            return ALLOW
        self.next_sample_at, endpoint.is_rejected = now + HANG_LINGERS, True
        return self.reject(now)

    def wait(self, now: int) -> int:
        """Returns how long calls wait for room. The patience is spent once in a hang."""
        return self.slow() if now < self.hang_until and not self.is_task_queue else self.patience()

    def after_answer(self, since: int, now: int, took: int, held: int) -> int | None:
        """Returns the new start of a wait, unless this answer in time ends it. It was one of `held` calls."""
        since = max(since, now - self.wait(now) * 2) + took * ANSWER_WEIGHT // held
        return since if since < now and not self.is_task_queue else None

    def reject(self, now: int) -> int:
        """Records that such a wait has ended without room."""
        self.rejected_at, self.hang_until = now, now + HANG_LINGERS
        return REJECT

    def record_sent(self, endpoint: Endpoint, now: int) -> None:
        """Records that the breaker has allowed the call too. It matters only during a shortage."""
        for shortage in (self.shortage, endpoint.shortage):
            if shortage:
                shortage.last_sent = now

    def record_end(self, endpoint: Endpoint, now: int, usage: Usage, took: int, *, is_answer: bool) -> bool:
        """Records the end of a call that was not cancelled. Returns whether it ended in time."""
        endpoint.review_crowds(usage)
        is_short = self.shortage is not None or not self._as_connections(endpoint, now, usage).has_room()
        is_crowded = endpoint.crowds or (self.queue and self.queue.peak)
        fills_pool = not is_crowded and (not usage.has_room() if usage.may_hold_connections() else is_short)
        is_first = is_answer and (self.samples == 0 or (self.samples < FIRST_SAMPLES and not self._has_rejected(now)))
        if is_first:
            self.first_until = now
        if is_first or (is_answer and max(now - took, 0) < self.first_until):
            self._learn(now, took, fills_pool)
        slow = self.slow()
        endpoint.recent = (endpoint.recent * 7 + min(took, slow * 4)) // 8
        self.has_hung = not is_answer and took > slow
        # In a partial hang, the room that stuck calls leave can take longer to fill again.
        if now < min(self.hang_until, self.rejected_at + took):
            self.hang_until = now + HANG_LINGERS
        # A service that usually fills the pool is in a rush, and may answer more slowly than at its start.
        is_excused = is_answer and (self.is_task_queue or (self.usual_shortage > USUALLY and took <= self.patience()))
        is_slow = not is_excused and (self.has_hung or endpoint.recent > slow)
        if is_answer and now >= self.next_sample_at and not (is_slow and is_short):
            self._learn(now, min(took, slow), fills_pool)
        endpoint.suspect_until = now + took if is_slow else 0
        is_needed = is_short or endpoint.shortage is not None
        if is_answer:
            is_awaited = is_needed or endpoint.answer_due is not None or usage.is_wide()
            endpoint.answering_until = now + max(took, slow) if is_awaited else 0
            endpoint.answered_at, endpoint.answer_due = now, None
        # A crowd of slow calls has been served, so the next one may wait again.
        if is_answer and endpoint.crowds and not (endpoint.is_rejected or usage.own or usage.own_waiting):
            self.shortage = endpoint.shortage = None
            endpoint.crowds.clear()
        is_in_time = is_excused or (not is_slow and took <= slow)
        if is_in_time:
            endpoint.is_extended = is_needed
            rest = endpoint.shortage
            since = self.after_answer(rest.since, now, took, usage.endpoint + 1) if rest and rest.lasts(now) else None
            endpoint.shortage = _Shortage(since, rest.last_sent, rest.ends_at or now + SLOW_MIN) if rest and since else None
            self.shortage, endpoint.is_rejected = None, False
            self.prompt_at, endpoint.prompt_at = (now, self._sibling_prompt_at(endpoint)), now
        elif is_slow and endpoint.prompt_at in self.prompt_at:
            self.prompt_at = (self._sibling_prompt_at(endpoint), None)
        return is_in_time

    def slow(self) -> int:
        """Returns the duration beyond which a call is slow."""
        return max(self.usual * SLOW_FACTOR, SLOW_MIN)

    def _deadline(self, endpoint: Endpoint, now: int, since: int) -> int:
        """Returns when a wait ends. If slow answers have ended a pause, the next calls get their time too."""
        wait_ends = since + self.wait(now)
        return wait_ends if now < self.hang_until else max(wait_ends, min(endpoint.answered_at, wait_ends) + self.slow())

    def _late(self) -> int:
        return max(self.usual * LATE_FACTOR, TASK_PATIENCE if self.is_task_queue else LATE_MIN)

    def patience(self) -> int:
        """Returns how long calls wait for an answer in time, when a hang begins."""
        return max(self._late(), PATIENCE_MIN)

    def _has_rejected(self, now: int) -> bool:
        return self.next_sample_at > now + SAMPLE_EVERY

    def _follow_start(self, now: int, usage: Usage) -> None:
        self.first_call_at = self.first_call_at or now
        self.has_filled_at_once |= now < self.first_call_at + AGENT_WAIT and not usage.has_room()

    def _follow_queue(self, endpoint: Endpoint, now: int, usage: Usage) -> _Queue:
        endpoint.review_crowds(usage)
        if self.queue is None or (usage.own < usage.workers and not (usage.own_waiting or self.shortage or endpoint.shortage)):
            self.queue = _Queue(now)
        self.queue.follow(now, usage)
        return self.queue

    def _passes_in_crowd(self, endpoint: Endpoint, now: int, usage: Usage, queue: _Queue) -> bool:
        """A name that does not answer leaves room to a healthy sibling, unless its calls are a fan-out."""
        # Calls add up during any long wait, so a crowd must show early.
        begins = usage.is_crowded() and (endpoint.shortage is None or now < endpoint.shortage.since + self._late())
        if endpoint.is_rejected or not (begins or usage.is_scoped in endpoint.crowds):
            return False
        crowd = endpoint.crowds.setdefault(usage.is_scoped, _Crowd())
        since = min((of.since for of in (self.shortage, endpoint.shortage) if of), default=now)
        crowd.is_overtaken |= (self._sibling_prompt_at(endpoint) or 0) > since + self.slow()
        crowd.is_fan_out |= not usage.is_scoped and queue.has_settled(now, usage, self._late())
        # The first answers may belong to calls from before a lock, and long ones may be queueing for connections.
        is_answering = self._keeps_up(endpoint, now) and endpoint.answered_at > queue.since + self.slow()
        are_siblings_stuck = now >= since + self._late() and usage.own > usage.endpoint
        has_healthy_sibling = crowd.is_overtaken or (self._has_sibling(endpoint, now) and not are_siblings_stuck)
        return is_answering or (not self.has_hung and (crowd.is_fan_out or not has_healthy_sibling))

    def _passes_as_slow_fan_out(self, endpoint: Endpoint, now: int, usage: Usage) -> bool:
        """Quick answers do not count, because they also come while some of the calls hang."""
        if self.has_hung or endpoint.is_rejected:
            return False
        is_slow = endpoint.answering_until > endpoint.answered_at + self.slow()
        if usage.is_wide() and is_slow and self._keeps_up(endpoint, now):
            self.fan_out_until = endpoint.answering_until
            return True
        # Its siblings must not be left without room.
        return usage.endpoint == 0 and now < self.fan_out_until

    def _keeps_up(self, endpoint: Endpoint, now: int) -> bool:
        return now < endpoint.answering_until <= endpoint.answered_at + self._late() * 2

    def _may_fill(self, endpoint: Endpoint, now: int, role: Role) -> bool:
        role = "job" if self.is_task_queue else role
        is_starting = self.has_filled_at_once and _is_within(self.first_call_at, self.patience(), now)
        is_new = self.samples == 0 and (role == "job" or is_starting)
        has_backlog = self.is_task_queue and endpoint.is_extended
        return role != "server" and not self.has_hung and (is_new or self.usual_shortage > USUALLY or has_backlog)

    def _count(self, endpoint: Endpoint, now: int, usage: Usage) -> Usage:
        """Returns the use that counts against a name."""
        usage = usage if now < endpoint.answering_until else self._as_connections(endpoint, now, usage)
        # If all services together exceed the workers, each gets its share as if it were alone.
        return usage.alone() if usage.total + usage.waiting >= usage.workers else usage

    def _as_connections(self, endpoint: Endpoint, now: int, usage: Usage) -> Usage:
        return usage.with_parallel_calls() if usage.may_hold_connections() and self._has_sibling(endpoint, now) else usage

    def _share(self, endpoint: Endpoint, now: int, usage: Usage) -> tuple[Usage, bool]:
        """Returns the use that must fit the share, and whether the larger share will do."""
        is_busy = usage.endpoint > 0 or (usage.own > 0 and now < endpoint.suspect_until)
        is_prompt = endpoint.is_extended and _is_within(endpoint.prompt_at, self.slow(), now)
        leaves_one = is_busy and not is_prompt and self._has_sibling(endpoint, now)
        return endpoint.as_suspect(now, usage).with_more(leaves_one), endpoint.is_extended or not is_busy

    def _begin_shortage(self, endpoint: Endpoint, now: int, usage: Usage) -> tuple[_Shortage, _Shortage]:
        """Returns the name's shortage, and that of its service if no sibling has room either."""
        if endpoint.shortage and not endpoint.shortage.lasts(now):
            endpoint.shortage = None
        endpoint.shortage = shared = endpoint.shortage or _Shortage(now, now)
        shared.ends_at = None
        if not endpoint.as_suspect(now, usage).has_room():
            self.shortage = shared = self.shortage or _Shortage(now, now)
        return endpoint.shortage, shared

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
ANSWER_WEIGHT = 2
PATIENCE_MIN = 3_000_000_000
LATE_MIN, LATE_FACTOR = 750_000_000, 4
BURST_MIN, QUIET_GAPS, GAPS_PER_CALL = 20_000_000, 20, 3
TASK_PATIENCE = 10_000_000_000
SILENCE_MAX = 10_000_000_000
AGENT_WAIT = 250_000_000
PROMPT_FOR = 60_000_000_000
SLOW_MIN, SLOW_FACTOR = 100_000_000, 3
SAMPLE_EVERY, SAMPLES_MAX, FIRST_SAMPLES = 100_000_000, 3_000, 20
HANG_LINGERS = 10_000_000_000
MILLION = 1_000_000
