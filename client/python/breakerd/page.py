"""The agent's page of decisions, and the calls that go by it. `agent/docs/page.md` describes it word by word.

A call that goes by the page must cost next to nothing, and any thread may make it. So it reads one word and compares it with
the one that was last found to let every call go (`Turn`), and appends to one list when it begins and to another when it ends:
that is atomic, with and without a global lock, so that there is none of ours. A thread that tells the agent empties the lists
(`Tally`).

Which calls are out is not written down: each refers to the `Moment` that it began in, and Python counts the references. So a
permit that is dropped without a word is given back without anybody doing so.
"""

from __future__ import annotations

import fcntl
import itertools
import mmap
import os
import sys
import threading
from collections.abc import Callable, Iterator
from time import monotonic, monotonic_ns
from typing import TYPE_CHECKING, Protocol, TypeVar

from .outcomes import ABANDONED, CANCELLED, IGNORED, SERVICE, SUCCESS, of_error
from .permit import Call, Permit, fitting, microseconds_since
from .wire import Answer

T = TypeVar("T")


class Connection(Protocol):
    """The part of `Session` that calls decided by the page need."""

    is_over: bool
    count: Callable[..., None]

    def ask_why(self, path: str, until: float, take: Callable[[Answer], None]) -> None: ...
    def tell_at_once(self, *paths: str) -> None: ...
    def wake(self) -> None: ...


class TallyOwner(Protocol):
    """The part of `Service` that its `Tally` needs."""

    path: str

    def forget(self, tally: Tally) -> None: ...


class Moment:
    """The time in which some calls began."""

    __slots__ = ("until",)

    def __init__(self) -> None:
        self.until = 0  # In nanoseconds; 0 while it lasts.


class Turn:
    """The calls that went by one decision of the page about one service."""

    __slots__ = (
        "began_at",
        "begun",
        "ended",
        "index",
        "is_attentive",
        "moment",
        "past",
        "resting",
        "sample_us",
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
        # What calls came to, in the order in which they ended: it matters how many failures follow each other. None is a
        # success of which nobody wants to know how long it took.
        self.ended: list[Call | None] = []
        self.is_attentive = True  # Whether a success must be told by `end`: its time is wanted, or nobody looks here.
        self.sample_us: int | None = None  # How long one of the good calls took.
        self.moment = Moment()
        self.past: list[Moment] = []  # With calls that are still out.
        self.resting = Moment()  # Of calls that do not wait for the service, though they have not ended.
        self.began_at = monotonic_ns()  # When the present moment began.

    @classmethod
    def nowhere(cls) -> Turn:
        """One that no call goes by, for services that are on no page."""
        turn = cls.__new__(cls)
        turn.words, turn.index, turn.word = memoryview(bytes(8)).cast("Q"), 0, 1
        return turn

    def permit(self, moment: Moment, began: int) -> PagePermit:
        """The permit of a call that began then."""
        permit = PagePermit()
        permit._turn, permit._moment, permit._began = self, moment, began
        return permit

    def under_way(self) -> int:
        """Calls that have not ended."""
        return calls_of([self.moment, self.resting, *self.past])

    def pass_time(self) -> None:
        """Begins a new moment now and then, so that it is known how long calls have been out."""
        if monotonic_ns() - self.began_at < MOMENT:
            return
        if calls_of([self.moment]):
            self.past.append(self.moment)
            self.moment = Moment()
            self.past[-1].until = monotonic_ns()
        self.began_at = monotonic_ns()
        self.past = [moment for moment in self.past if calls_of([moment]) > 1]

    def end(self, call: Call) -> None:
        """Takes in how a call went."""
        tally, (outcome, took_us, kind, origin) = self.tally, call
        if tally.session.is_over:
            tally.session.count(reports_lost=1)
            return
        if tally.slow_us is not None or outcome == ABANDONED:
            self.ended.append(call)
        elif outcome == SUCCESS:
            self.sample_us, self.is_attentive = took_us, tally.has_left or tally.call_timeout is not None
            self.ended.append(None)
        else:
            # Alike ones are told together.
            self.ended.append((outcome, None, kind, origin))
        if outcome not in (SUCCESS, IGNORED, CANCELLED):
            tally.session.tell_at_once(tally.path)
        elif tally.has_left:
            tally.session.wake()


class PagePermit(Permit):
    """A permit by the page. Nothing but its slots is set when it is made: an `__init__` would cost as much as the rest."""

    __slots__ = ("_moment", "_turn")
    if not TYPE_CHECKING:
        __init__ = object.__init__
    _turn: Turn
    _moment: Moment | None  # None once the call has ended.
    _began: int

    @property
    def guarded(self) -> bool:
        """The page is the agent's word."""
        return True

    @property
    def may_retry(self) -> bool:
        """While the service does not come back."""
        return not self._turn.word & NO_RETRY

    @property
    def call_timeout(self) -> float | None:
        """Seconds that the policy gives the call, where it says so."""
        return self._turn.tally.call_timeout

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        turn = self._turn
        if error is not None:
            self._end(*of_error(error))
        elif turn.is_attentive:
            self._end(SUCCESS)
        elif self._moment is not None:
            self._moment = None
            turn.ended.append(None)

    def _end(self, outcome: int, kind: str | None = None, origin: int = SERVICE, took_us: int | None = None) -> None:
        if self._moment is not None:
            self._moment = None
            took_us = microseconds_since(self._began) if took_us is None else took_us
            self._turn.end((outcome, took_us, fitting(kind), origin))

    def _rest(self) -> None:
        if self._moment is not None:
            self._moment = self._turn.resting

    def _wait(self) -> None:
        if self._moment is not None:
            self._moment = self._turn.moment
            self._began = monotonic_ns()


class Tally:
    """A service whose calls go by the page, and what they came to since the agent was last told."""

    def __init__(self, service: TallyOwner, session: Connection, words: memoryview, located: Answer) -> None:
        _, place, self.tenant, timeout_us, self.slow_us = located
        self.path = service.path
        self.session = session
        self.words = words
        self.index = PAGE_HEADER + PLACE_WORDS * place
        self.call_timeout: float | None = timeout_us and timeout_us / 1e6
        self.refused: list[None] = []
        self.has_left = False
        self._service = service
        self._turns: list[Turn] = []
        self._called_at = monotonic()
        self._sampled_at = 0.0
        self._drawn = 0
        self._drawing = threading.Lock()

    def draws(self, share_ppm: int) -> bool:
        """Whether a call is among the share that goes: of n calls exactly the share of n, rounded down or up."""
        with self._drawing:
            self._drawn = self._drawn % ALL_PPM + share_ppm
            return self._drawn >= ALL_PPM

    def turn(self, word: int) -> Turn:
        """Where calls are noted that go by this decision."""
        for turn in tuple(self._turns):
            if turn.word == word:
                return turn
        turn = Turn(self, self.words, self.index, word)
        self._turns.append(turn)
        return turn

    def leave(self) -> None:
        """From now on the agent is asked. Calls that are under way still count."""
        self.has_left = True
        for turn in tuple(self._turns):
            turn.is_attentive = True
        self._service.forget(self)

    def news(self, now: float) -> tuple[int, int, Iterator[tuple[Call, int]]]:
        """Since the last time: how many calls went, how many were refused, and what calls came to."""
        ended: list[Call | None] = []
        granted, sample_us, decided = 0, None, self.words[self.index]
        for turn in tuple(self._turns):
            granted += len(taken(turn.begun))
            over = taken(turn.ended)
            # An outcome counts only if the state is still the one that let the call go.
            if not (decided ^ turn.word) >> GENERATION_AT:
                ended += over
            if turn.sample_us is not None:
                sample_us, turn.sample_us, self._sampled_at = turn.sample_us, None, now
            if now - self._sampled_at > SAMPLING:
                turn.is_attentive = True
            turn.pass_time()
            if (self.has_left or decided != turn.word) and not (turn.under_way() or turn.begun):
                self._turns.remove(turn)
        rejected = len(taken(self.refused))
        if granted or rejected:
            self._called_at = now
        elif now - self._called_at > IDLE_MAX and not self.has_left:
            self.leave()
        return granted, rejected, self._alike(ended, sample_us)

    def lost(self) -> int:
        """How many outcomes nobody will hear of."""
        return sum(len(taken(turn.ended)) for turn in tuple(self._turns))

    def under_way(self) -> int:
        """Calls that have not ended."""
        return sum(turn.under_way() for turn in tuple(self._turns))

    def waiting(self, moment: int) -> tuple[int, int]:
        """How many calls have waited since before this moment, and until when the last of them began."""
        past = [each for turn in tuple(self._turns) for each in turn.past if each.until < moment]
        return calls_of(past), max((each.until for each in past), default=0)

    def _alike(self, ended: list[Call | None], sample_us: int | None) -> Iterator[tuple[Call, int]]:
        """What calls came to, alike ones in a row together. Of successes in a row that are timed, the fast and the slow ones
        with what they took on average; of others one, so that the agent knows what is usual."""
        rows = itertools.groupby(ended, key=lambda call: call is None or call[0] == SUCCESS)
        for is_success, row in rows if ended.count(None) < len(ended) else [(True, iter(ended))] * bool(ended):
            if not is_success:
                yield from ((call, len(list(alike))) for call, alike in itertools.groupby(row) if call)
                continue
            took = [call and call[1] for call in row]
            timed = [us for us in took if us is not None]
            untimed = len(took) - len(timed)
            if untimed and sample_us is not None:
                yield (SUCCESS, sample_us, None, SERVICE), 1
                untimed, sample_us = untimed - 1, None
            slow_us = self.slow_us or 0
            for group in ([us for us in timed if us <= slow_us], [us for us in timed if us > slow_us]):
                if group:
                    yield (SUCCESS, sum(group) // len(group), None, SERVICE), len(group)
            if untimed:
                yield (SUCCESS, None, None, SERVICE), untimed


def calls_of(moments: list[Moment]) -> int:
    """How many calls began in these moments and are out. The list is one that nobody else has."""
    return _references(moments) - KEPT * len(moments)


def _references(moments: list[Moment]) -> int:
    return sum([getrefcount(moment) for moment in moments])


def taken(pile: list[T]) -> list[T]:
    """What lies on a pile that other threads add to. What they add meanwhile stays."""
    found = pile[:]
    del pile[: len(found)]
    return found


def open_page(file: int) -> memoryview | None:
    """The agent's page in words; None if it is none that we can read, so that the agent is asked."""
    try:
        size = os.fstat(file).st_size
        # Memory that shrinks under a reader's eyes would end this process.
        is_steady = fcntl.fcntl(file, fcntl.F_GET_SEALS) & fcntl.F_SEAL_SHRINK
        if not is_steady or not 8 * PAGE_HEADER <= size <= PAGE_MAX:
            return None
        words = memoryview(mmap.mmap(file, size, mmap.MAP_SHARED, mmap.PROT_READ)).cast("Q")
        return words if (words[0], words[1]) == (PAGE_MAGIC, PAGE_VERSION) else None
    except OSError:
        return None
    finally:
        os.close(file)


def seconds_until(words: memoryview, index: int) -> float | None:
    """When calls may be tried again, by the page; None if nobody can tell."""
    until: int = words[index + 1]
    if not until:
        return None
    now = monotonic_ns()
    # In another time namespace the agent's clock shows something else. A beat is never as old as that.
    agents: int = words[PAGE_CLOCK]
    if agents and abs(agents - now) > CLOCKS_APART:
        now = agents
    return max(until - now, 0) / 1e9


# The page in words of eight bytes, and the bits of a decision.
PAGE_MAGIC, PAGE_VERSION = int.from_bytes(b"BRKDPAGE", "little"), 1
PAGE_BEAT, PAGE_CLOCK, PAGE_HEADER, PLACE_WORDS, PAGE_MAX = 3, 4, 8, 2, 262_208
SHARE, PERMIT, NO_RETRY = (1 << 20) - 1, 1 << 20, 1 << 21
STATE_AT, EVIDENCE_AT, GENERATION_AT, TENANT_AT = 22, 25, 27, 40
ALL_PPM = 1_000_000

# Where nobody counts references, no call is known to be out.
getrefcount: Callable[[object], int] = getattr(sys, "getrefcount", lambda _: 0)
# How many a moment has that no call began in: from whoever keeps it, and from being counted.
_kept = [Moment()]
KEPT = _references([*_kept])

MOMENT = 250_000_000  # Nanoseconds. A quarter of the time after which the agent is told of a call.
CLOCKS_APART = 2_000_000_000  # Nanoseconds.
SAMPLING = 1.0  # Seconds. The agent knows what is usual by the last sixteen, which should not all be of one moment.
IDLE_MAX = 2.0  # Seconds. Services without calls leave the page, so that an idle process never wakes up.
