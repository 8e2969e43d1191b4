"""Reads the agent's shared page and counts the calls it decides. `agent/docs/internals/shared-memory.md` specifies the layout.

These calls must be very cheap and safe on any thread. Each reads one word and compares it with the last word that
allowed all calls (`Turn`), then appends to one list when it begins and to another when it ends. Appending is atomic
with or without the GIL, so no lock is needed. The reporting thread drains the lists (`Tally`). It skips quiet tallies, so
a call that has begun must `stir` a tally that `is_quiet`.

Calls in flight are counted by reference count: each refers to the `Moment` it began in. A permit that is dropped
without a report is therefore released automatically.
"""

import itertools
import mmap
import os
import random
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from time import monotonic, monotonic_ns
from typing import TYPE_CHECKING, NamedTuple, Protocol, cast

from ..base import system
from ..base.wire import CALL_US_MAX, LATE, Answer
from ..outcome.results import ABANDONED, CANCELLED, FAILURE, IGNORED, SERVICE, SUCCESS, TIMEOUT
from ..permit import IN_FLIGHT, Call, Permit, Target, enclosing, set_enclosing
from ..pool.pool import Worker


class Connection(Protocol):
    """The part of `Session` that calls decided by the page need."""

    is_over: bool
    count: Callable[..., None]

    @property
    def awaits_answers(self) -> bool: ...
    def ask_why(self, path: str, wait: float, take: Callable[[Answer], None]) -> None: ...
    def tell_at_once(self, *paths: str) -> None: ...
    def note_calls(self, path: str) -> None: ...


class TallyOwner(Target, Protocol):
    """The part of `Service` that its `Tally` needs."""

    def forget(self, tally: Tally) -> None: ...
    def leave_fast_path(self) -> None: ...


class Slot(NamedTuple):
    """A service's place on a page. It outlasts idle periods, and the connection."""

    words: memoryview
    located: Answer
    ahead: int  # By how many nanoseconds this process's clock is ahead of the agent's.

    @classmethod
    def of(cls, words: memoryview, located: Answer) -> Slot:
        """Takes an answer that has just arrived."""
        return cls(words, located, clock_offset(words))

    def live_word(self) -> int | None:
        """Returns the decision, if the slot is still the service's and the agent's heartbeat is recent."""
        _, place, tenant, _, _ = self.located
        word: int = self.words[PAGE_HEADER + PLACE_WORDS * place]
        return word if is_live(self.words, self.ahead) and word >> TENANT_AT == tenant else None


class Moment:
    """A time interval, referenced by each call in flight that began in it."""

    __slots__ = ("until",)

    def __init__(self) -> None:
        self.until = 0  # In nanoseconds; 0 while it lasts.


class Turn:
    """The calls to one service that were allowed under one decision on the page."""

    __slots__ = (
        "began_at",
        "begun",
        "ended",
        "index",
        "is_attentive",
        "moment",
        "past",
        "queued",
        "resting",
        "tally",
        "word",
        "words",
    )

    def __init__(self, tally: Tally, words: memoryview, index: int, word: int) -> None:
        self.tally = tally
        self.words = words
        self.index = index
        self.word = word
        self.begun: list[None] = []
        # Outcomes in order of completion, because consecutive failures matter. A success is its nanoseconds.
        self.ended: list[Call | int] = []
        # Whether successes must use `end`: to be checked against the timeout, or because polling has stopped.
        self.is_attentive = tally.has_left or tally.call_timeout is not None
        self.moment = Moment()
        self.past: list[Moment] = []  # Earlier moments with calls still in flight.
        self.resting = Moment()  # For unfinished calls that are not waiting for the service.
        self.queued = Moment()  # For those that wait for a connection of their HTTP client's pool.
        self.began_at = monotonic_ns()  # When the present moment began.

    @classmethod
    def nowhere(cls) -> Turn:
        """Returns a turn whose word never matches, for services without a slot on the page."""
        turn = cls.__new__(cls)
        turn.words, turn.index, turn.word = memoryview(bytes(8)).cast("Q"), 0, 1
        return turn

    def begin(self, worker: Worker | None = None) -> PagePermit:
        """Counts a call, and returns its permit."""
        permit = self.permit(self.moment, monotonic_ns(), worker)
        self.begun.append(None)
        if self.tally.is_quiet:
            self.tally.stir()
        return permit

    def permit(self, moment: object, began: int, worker: Worker | None = None) -> PagePermit:
        """Returns a permit for a call that has already begun."""
        permit = PagePermit()
        permit._turn, permit._moment, permit._began, permit._scope = self, moment, began, None
        permit._worker, permit._request, permit._observer = worker, None, None
        return permit

    def under_way(self) -> int:
        """Returns the number of calls that wait for the service."""
        return calls_of([self.moment, *self.past])

    def is_used(self) -> bool:
        """Returns whether any call is unfinished or unreported."""
        return bool(calls_of([self.moment, self.resting, self.queued, *self.past]) or self.begun or self.ended)

    def pass_time(self) -> None:
        """Starts a new moment periodically, to track how long calls have been in flight."""
        if monotonic_ns() - self.began_at < MOMENT:
            return
        if calls_of([self.moment]):
            self.past.append(self.moment)
            self.moment = Moment()
            self.past[-1].until = monotonic_ns()
        self.began_at = monotonic_ns()
        self.past = [moment for moment in self.past if calls_of([moment]) > 1]

    def end(self, call: Call) -> None:
        """Records a call's outcome."""
        tally, (outcome, took_us, kind, origin, classes) = self.tally, call
        if tally.session.is_over:
            tally.session.count(reports_lost=1)
            return
        if outcome == SUCCESS and took_us is not None:
            self.ended.append(took_us * 1000)
        elif tally.slow_us is not None or outcome == ABANDONED:
            self.ended.append(call)
        else:
            # Equal outcomes are reported as one entry, so only timeouts and failures that may have been overdue keep their
            # latency, to two digits.
            is_timed = outcome == TIMEOUT or (outcome == FAILURE and (took_us or 0) >= OVERDUE_MIN_US)
            kept_us = round(took_us, 2 - len(str(took_us))) if took_us and is_timed else None
            self.ended.append((outcome, kept_us and min(kept_us, CALL_US_MAX), kind, origin, classes))
        if tally.is_quiet:
            tally.stir()
        if outcome not in (SUCCESS, IGNORED, CANCELLED):
            tally.session.tell_at_once(tally.path)


class PagePermit(Permit):
    """A permit granted by the page. Its creator sets the attributes, because an `__init__` would double the cost."""

    __slots__ = ("_turn",)
    if not TYPE_CHECKING:
        __init__ = object.__init__
    _turn: Turn
    _began: int
    _is_tracked = False
    _lender = None
    _probe = None
    _tell = None
    _ticket = None

    @property
    def guarded(self) -> bool:
        """Always True: the page holds the agent's decisions."""
        return True

    @property
    def may_retry(self) -> bool:
        """False while the service is recovering."""
        return not self._turn.word & NO_RETRY

    @property
    def call_timeout(self) -> float | None:
        """The policy's time-out for the call in seconds, if it sets one."""
        return self._turn.tally.call_timeout

    def __enter__(self) -> PagePermit:
        if self._scope is None and enclosing()._moment is None:
            set_enclosing(self)
        else:
            self._enclose()
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        turn = self._turn
        if error is not None or turn.is_attentive or self._scope is not None:
            Permit.__exit__(self, _kind, error, _trace)
        elif (worker := self._worker) is not None:
            now = monotonic_ns()
            self._moment = self._worker = None
            turn.ended.append(now - self._began)
            if self._request is not None:
                self._request.answered(turn.tally.path)
            if now < worker.account.reuse_until:
                worker.stack.append(worker)
            else:
                worker.end(SUCCESS, (now - self._began) // 1000)

    def _service(self) -> Target | None:
        return self._turn.tally.service()

    def _deliver(self, call: Call) -> None:
        self._turn.end(call)

    def _detach(self) -> Permit:
        grant = self._turn.permit(self._moment, self._began, self._worker)
        self._moment, self._worker = IN_FLIGHT, None
        return grant

    def _is_outdated(self) -> bool:
        turn = self._turn
        return bool((turn.words[turn.index] ^ turn.word) >> GENERATION_AT)

    def _set_resting(self, is_resting: bool) -> None:
        turn = self._turn
        Permit._set_resting(self, is_resting)
        if self._moment is IN_FLIGHT:
            return
        if is_resting and self._moment is not None:
            self._moment = turn.resting
        elif self._moment is turn.resting:
            self._moment = turn.moment
            if turn.tally.has_left:
                turn.tally.keep_polled()

    def _set_queued(self, is_queued: bool) -> None:
        turn, moment = self._turn, self._moment
        if is_queued and isinstance(moment, Moment) and moment is not turn.resting:
            self._moment = turn.queued
        elif not is_queued and moment is turn.queued:
            self._moment = turn.moment
            if turn.tally.has_left:
                turn.tally.keep_polled()

    def _wait(self) -> None:
        self._set_resting(False)
        if isinstance(self._moment, Moment):
            self._began = monotonic_ns()


class Tally:
    """The unreported calls and outcomes of a service that has a slot on the page."""

    def __init__(self, service: TallyOwner, session: Connection, slot: Slot) -> None:
        _, place, self.tenant, timeout_us, self.slow_us = slot.located
        self.slot = slot
        self.path = service.path
        self.session = session
        self.words = slot.words
        self.index = PAGE_HEADER + PLACE_WORDS * place
        self.call_timeout: float | None = timeout_us and timeout_us / 1e6
        self.has_left = False
        self.is_quiet = False  # Whether the reporting thread skips it.
        # A permit that has ended may be kept for long, and must not keep the client alive.
        self.service = weakref.ref(service)
        self.kept: TallyOwner | None = service  # Until all its calls are reported.
        self._turns: list[Turn] = []
        self._refused: list[None] = []
        self._called_at = self._settled_at = monotonic()
        self._polled_until = 0.0
        self._failures = 0  # Reported in a row.
        self.is_checking = False  # Whether a call asks the agent because of them.
        self._drawn = 0
        self._drawing = threading.Lock()

    def draws(self, share_ppm: int) -> bool:
        """Returns whether this call is in the allowed share. The share is exact over any n calls, up to rounding."""
        with self._drawing:
            self._drawn = self._drawn % ALL_PPM + share_ppm
            return self._drawn >= ALL_PPM

    def count_refusal(self) -> None:
        """Counts a call that was rejected without asking the agent."""
        self._refused.append(None)
        self.stir()

    def claim_check(self) -> bool:
        """Returns whether this call must ask the agent, because the page may lag behind a run of failures."""
        if self._failures < UNCONFIRMED_MAX:
            return False
        self._failures = 0
        return self.session.awaits_answers

    def turn(self, word: int) -> Turn:
        """Returns the turn for this decision, creating it if needed."""
        for turn in tuple(self._turns):
            if turn.word == word:
                return turn
        turn = Turn(self, self.words, self.index, word)
        self._turns.append(turn)
        return turn

    def leave(self) -> None:
        """Stops using the page, so new calls ask the agent. Calls in flight still count."""
        self.has_left = True
        for turn in tuple(self._turns):
            turn.is_attentive = True
        if service := self.service():
            service.forget(self)
        self.stir()

    def stir(self) -> None:
        """Has the reporting thread visit it. Record the news first, because `settle` may run meanwhile."""
        if self.is_quiet:
            self.is_quiet = False
            self.session.note_calls(self.path)

    def keep_polled(self) -> None:
        """Has the calls in flight polled after it has left. A long download must not wake the thread for each piece."""
        self._polled_until = monotonic() + IDLE_MAX
        self.stir()

    def settle(self, now: float) -> bool:
        """Becomes quiet if it needs no visits, and returns whether it has."""
        # The flag is set first, so a concurrent call either finds it or is found.
        self.is_quiet, self._settled_at = True, now
        if needs_visits := self._needs_visits(now):
            self.is_quiet = False
        return not needs_visits

    def _needs_visits(self, now: float) -> bool:
        """A dropped permit wakes nobody, so open calls are polled. After it has left, resting ones are not."""
        turns = tuple(self._turns)
        if not self.has_left:
            return bool(self._refused) or any(turn.is_used() for turn in turns)
        if self._refused or (turns and now < self._polled_until):
            return True
        # The next visit drops an unused turn.
        return any(turn.under_way() or turn.begun or turn.ended or not turn.is_used() for turn in turns)

    def has_rested(self, now: float) -> bool:
        """Returns whether it has been quiet for long enough to leave the page."""
        return now - self._settled_at > IDLE_MAX

    def is_troubled(self) -> bool:
        """Returns whether the latest call has failed, or the page restricts calls."""
        return self._failures > 0 or self.words[self.index] & (SHARE | PERMIT) != ALL_PPM

    def news(self, now: float) -> tuple[int, int, list[tuple[Call, int]]]:
        """Returns the granted count, the refused count and the outcomes since the last report."""
        self.is_quiet = False
        ended: list[Call | int] = []
        late: list[Call | int] = []
        granted, decided = 0, self.words[self.index]
        is_interrupted = decided >> TENANT_AT == self.tenant and (decided >> STATE_AT & 7) not in COUNTING_STATES
        for turn in tuple(self._turns):
            granted += len(taken(turn.begun))
            over = taken(turn.ended)
            # After a change of state the agent adds an outcome only to its totals, unless the breaker counts calls
            # again: the outcome must then be marked as late.
            if is_interrupted or not (decided ^ turn.word) >> GENERATION_AT:
                ended += over
            elif decided >> TENANT_AT == self.tenant:
                late += over
            turn.pass_time()
            if (self.has_left or decided != turn.word) and not turn.is_used():
                self._turns.remove(turn)
        self._count_failures(ended)
        rejected = len(taken(self._refused))
        if granted or rejected:
            self._called_at = now
        elif now - self._called_at > IDLE_MAX and not self.has_left:
            self.leave()
        outcomes = list(self._alike(ended)) if ended else []
        if late:
            outcomes += [((*call[:4], LATE), repeat) for call, repeat in self._alike(late)]
        return granted, rejected, outcomes

    def lost(self) -> int:
        """Discards the unreported outcomes and returns their number."""
        return sum(len(taken(turn.ended)) for turn in tuple(self._turns))

    def under_way(self) -> int:
        """Returns the number of calls in flight."""
        return sum(turn.under_way() for turn in tuple(self._turns))

    def queued_in_silence(self) -> int:
        """Returns the number of queued calls if their service is silent. They are in flight while any other call is."""
        queued, service = calls_of([turn.queued for turn in tuple(self._turns)]), self.service()
        return queued if queued and service and service.own_queue.is_silent() else 0

    def is_done(self) -> bool:
        """Returns whether it has left the page, and has nothing more to report."""
        return self.has_left and not self._turns

    def waiting(self, moment: int) -> tuple[int, int]:
        """Returns how many calls have waited since before `moment`, and the latest time one of them can have begun."""
        past = [each for turn in tuple(self._turns) for each in turn.past if each.until < moment]
        return calls_of(past), max((each.until for each in past), default=0)

    def _count_failures(self, ended: list[Call | int]) -> None:
        failures = 0
        for call in reversed(ended):
            if isinstance(call, int) or call[0] == SUCCESS:
                self._failures = 0
                break
            failures += call[0] in (FAILURE, TIMEOUT)
        self._failures += failures
        if self._failures >= UNCONFIRMED_MAX and (service := self.service()):
            service.leave_fast_path()

    def _alike(self, ended: list[Call | int]) -> Iterator[tuple[Call, int]]:
        """Yields each run of equal outcomes with its length, and each run of successes as a sample of its latencies.

        Fast and slow successes are sampled apart, so that their counts are exact.
        """
        for kind, row in itertools.groupby(ended, key=type):
            if kind is not int:
                yield from ((call, len(list(alike))) for call, alike in itertools.groupby(cast("Iterator[Call]", row)))
                continue
            took = cast("list[int]", list(row))
            if self.slow_us is None:
                yield from sampled(took, SAMPLES_MAX)
            else:
                yield from sampled([ns for ns in took if ns // 1000 <= self.slow_us], JUDGED_SAMPLES_MAX)
                yield from sampled([ns for ns in took if ns // 1000 > self.slow_us], JUDGED_SAMPLES_MAX)


def sampled(took: list[int], most: int) -> Iterator[tuple[Call, int]]:
    """Cuts latencies in nanoseconds into at most `most` parts, and yields a random one of each with the part's size."""
    parts = min(len(took), most)
    for part in range(parts):
        start, end = len(took) * part // parts, len(took) * (part + 1) // parts
        took_us = took[start + int(_random.random() * (end - start))] // 1000
        yield (SUCCESS, min(took_us, CALL_US_MAX), None, SERVICE, ()), end - start


def calls_of(moments: list[Moment]) -> int:
    """Counts the calls in flight that began in these moments. Pass a fresh list: `KEPT` allows for its references."""
    return _references(moments) - KEPT * len(moments)


def _references(moments: list[Moment]) -> int:
    return sum(map(getrefcount, moments))


def holders(reference: Callable[[], object]) -> int:
    """Counts the strong references to the object of a weak one. It is negative if the interpreter does not count them."""
    return getrefcount(reference()) - 1


def taken[T](pile: list[T]) -> list[T]:
    """Removes and returns the items of a list. Items that other threads append meanwhile stay in it."""
    found = pile[:]
    del pile[: len(found)]
    return found


def open_page(file: int) -> memoryview | None:
    """Maps the page as 64-bit words. Returns None if it is unusable; calls then ask the agent."""
    try:
        size = os.fstat(file).st_size
        # Reading a mapping whose file has shrunk would kill this process.
        if not system.cannot_shrink(file) or not 8 * PAGE_HEADER <= size <= PAGE_MAX:
            return None
        words = memoryview(mmap.mmap(file, size, mmap.MAP_SHARED, mmap.PROT_READ)).cast("Q")
        return words if (words[0], words[1]) == (PAGE_MAGIC, PAGE_VERSION) else None
    except OSError:
        return None
    finally:
        os.close(file)


def clock_offset(words: memoryview) -> int:
    """Returns the nanoseconds by which a time namespace puts this process ahead. The agent must have just answered."""
    ahead: int = monotonic_ns() - words[PAGE_CLOCK]
    return ahead if abs(ahead) > CLOCKS_APART else 0


def is_live(words: memoryview, ahead: int) -> bool:
    """Returns whether the agent's heartbeat is recent."""
    clock: int = words[PAGE_CLOCK]
    return clock != 0 and monotonic_ns() - ahead - clock < BEAT_MAX * 1e9


def purpose_of(word: int) -> int:
    """Returns what a decision's permit is for."""
    return word >> PURPOSE_AT & 3


def seconds_until(words: memoryview, index: int) -> float | None:
    """Returns the seconds until calls may be retried, or None if unknown."""
    until: int = words[index + 1]
    if not until:
        return None
    now = monotonic_ns()
    # A gap larger than any heartbeat's age means the agent is in another time namespace, so use its clock.
    agents: int = words[PAGE_CLOCK]
    if agents and abs(agents - now) > CLOCKS_APART:
        now = agents
    return max(until - now, 0) / 1e9


# The page in words of eight bytes, and the bits of a decision.
PAGE_MAGIC, PAGE_VERSION = int.from_bytes(b"BRKDPAGE", "little"), 1
PAGE_BEAT, PAGE_CLOCK, PAGE_RESTRICTS, PAGE_HEADER, PLACE_WORDS, PAGE_MAX = 3, 4, 6, 8, 2, 262_208
SHARE, PERMIT, NO_RETRY = (1 << 20) - 1, 1 << 20, 1 << 21
STATE_AT, EVIDENCE_AT, GENERATION_AT, PURPOSE_AT, TENANT_AT = 22, 25, 27, 38, 40
TRACKING, PROBE = 0, 2  # Purposes of a permit. Any other is a limit on calls in flight.
ALL_PPM = 1_000_000
COUNTING_STATES = (0, 5)  # Closed and metrics only: the breaker counts outcomes that have no permit.

# Not the module's generator, whose sequence the application may have seeded.
_random = random.Random()

# Interpreters without reference counts report no calls in flight.
getrefcount: Callable[[object], int] = getattr(sys, "getrefcount", lambda _: 0)
# The reference count of a moment without calls: from its owner, and from the counting itself.
_kept = [Moment()]
KEPT = _references([*_kept])

MOMENT = 250_000_000  # Nanoseconds. A quarter of the time after which a waiting call is reported.
UNCONFIRMED_MAX = 10  # Failures in a row, after which a call asks the agent.
OVERDUE_MIN_US = 500_000  # The agent takes no shorter call for overdue.
CLOCKS_APART = 2_000_000_000  # Nanoseconds.
# Latencies reported for a run of successes. Each costs microseconds, so there are many only if the policy judges them.
SAMPLES_MAX, JUDGED_SAMPLES_MAX = 8, 32
IDLE_MAX = 2.0  # Seconds. Services without calls leave the page, so that an idle process never wakes up.
BEAT_MAX = 1.5  # Seconds. Three times the longest pause between two heartbeats.
