"""One connection to the agent.

Whoever asks speaks for himself, one at a time. What calls came to is told by a thread; but failures, and calls that the agent
gave a permit for, are told by whoever met them, so that not even a process that ends at once keeps them to itself.

Nobody waits longer than he wants to. Who gives up leaves everything as it is, and the next goes on with it: so answers are
owed to functions, not to threads.
"""

from __future__ import annotations

import functools
import queue
import socket
import struct
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from time import monotonic, monotonic_ns

from .outcomes import ABANDONED, CANCELLED, IGNORED
from .page import PAGE_BEAT, PAGE_HEADER, PLACE_WORDS, Tally, open_page, taken
from .permit import Call
from .service import Service
from .wire import (
    ACQUIRE,
    BATCH_MAX,
    CANCEL,
    DEGRADED,
    DELAYED,
    FAILED,
    FRAME_MAX,
    GRANTED,
    HELLO,
    HELLO_LEN,
    INTRODUCE,
    LOCATE,
    LOCATED,
    PICK_AGENT,
    QUERY,
    REPORT,
    REPORT_BATCH,
    TELL_FALLBACKS,
    TELL_USED,
    TELL_WAITING,
    UNDER_WAY_MAX,
    VERDICT,
    Answer,
    decode,
    pack,
    version_of,
)


class Session:
    """A connection, with what is owed to whom and what the agent has yet to be told."""

    def __init__(self, line: socket.socket, count: Callable[..., None], service_name: str | None = None) -> None:
        self.is_over = False
        self.has_served = False
        self.count = count
        self._line = line
        self._service_name = service_name
        self._lock = threading.Lock()
        self._page: memoryview | None = None
        self._beat = (0, 0.0)
        # By path. An earlier one stays until its calls have ended.
        self._tallies: dict[str, list[Tally]] = {}
        self._under_way: dict[str, int] = {}
        self._waiting: dict[str, int] = {}
        self._reports: list[tuple[int, Call]] = []
        self._fallbacks: list[tuple[str, bool]] = []
        # The one way to wake a thread that may be used while Python cleans up in the middle of using it.
        self._wake: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._version = 0
        self._is_late = False
        self._next_id = 0
        self._owed: dict[int, Callable[[Answer], None]] = {}
        self._out = bytearray(HELLO)
        self._heard = bytearray()
        self._heard_at = monotonic()

    def ask(self, service: Service, pick: int, until: float) -> Answer:
        """Asks for a permit, and the first time also where the service stands on the page."""
        answers: list[Answer] = []
        with self._speaking(until):
            self._welcomed(until)
            question = self._send(pack("ntNnn", ACQUIRE, service.path, None, 0, pick), answers.append)
            if pick == PICK_AGENT and self._page is not None and service.asked_on is not self:
                service.asked_on = self
                self._send(pack("nt", LOCATE, service.path), functools.partial(self._place, service))
            try:
                while not answers:
                    self._hear(until)
            finally:
                if not answers:
                    self._owed[question] = self._give_back
        return answers[0]

    def ask_why(self, path: str, until: float, take: Callable[[Answer], None]) -> None:
        """Asks why calls are refused. An answer that comes too late for this call is there for the next."""
        answers: list[Answer] = []

        def hear(answer: Answer) -> None:
            answers.append(answer)
            if answer[0] == VERDICT and len(answer[1]) > 1:
                take(tuple(answer[1]))

        with self._speaking(until):
            self._welcomed(until)
            self._send(pack("nt", QUERY, path), hear)
            while not answers:
                self._hear(until)

    def report(self, permit: int, call: Call) -> None:
        """Tells the outcome of a permitted call."""
        if self.is_over or len(self._reports) >= REPORTS_MAX:
            self.count(reports_lost=1)
        else:
            self._reports.append((permit, call))
            # Python may clean up a permit in the middle of speaking, and nobody must wait for himself.
            self.wake() if call[0] == CANCELLED else self.tell_at_once()

    def fell_back(self, path: str, answered: bool) -> None:
        """Tells of a fallback. One that finds no room is not missed."""
        if self._version > 7 and not self.is_over and len(self._fallbacks) < REPORTS_MAX:
            self._fallbacks.append((path, answered))
            self.wake()

    def tell_at_once(self, *paths: str) -> None:
        """Tells what calls to these services came to. If somebody speaks for long, the thread does it."""
        if self._version and self._lock.acquire(timeout=TURN_MAX):
            try:
                if not self.is_over:
                    self._tell_news(paths)
                    self._line.settimeout(0)
                    with suppress(BlockingIOError, BrokenPipeError):
                        self._push()
            except TROUBLE:
                self.end()
            finally:
                self._lock.release()
        self.wake()

    def wake(self) -> None:
        """Has the thread tell what there is."""
        self._wake.put(None)

    def finish(self) -> None:
        """Tells what is left, and stays for the answers: an agent that cannot give them may not listen either."""
        until = monotonic() + FAREWELL
        with suppress(*TROUBLE), self._speaking(until):
            self._tell_news(tuple(self._tallies))
            while self._version and self._owed:
                self._hear(until)
        self.end()

    def end(self) -> None:
        """The connection is over, and with it what the page says."""
        self.is_over = True
        self._line.close()
        for tally in self._all_tallies():
            tally.leave()
        self.wake()

    @contextmanager
    def _speaking(self, until: float) -> Iterator[None]:
        """The connection for one thread at a time. Any trouble but lateness ends it."""
        if not self._lock.acquire(timeout=max(until - monotonic(), 0)):
            raise TimeoutError("others wait for the agent already")
        try:
            if self.is_over:
                raise ConnectionError("the connection has ended")
            yield
        except TimeoutError:
            if not self._is_late:
                # The thread hears the late answer, should nobody else ask.
                self._is_late = True
                self.wake()
            raise
        except TROUBLE:
            self.end()
            raise
        finally:
            self._lock.release()

    def _welcomed(self, until: float) -> None:
        """Waits for the agent's hello."""
        if self._is_late:
            # Once it has let somebody wait in vain, nobody else waits until it speaks.
            self._hear(0)
        while not self._version:
            self._hear(until)

    def _send(self, request: bytes, then: Callable[[Answer], None]) -> int:
        """Puts a request where it waits to be sent. Its id."""
        if not self._owed:
            self._heard_at = monotonic()
        question = self._next_id
        self._next_id = (question + 1) % 2**32
        self._owed[question] = then
        body = pack("n", question) + request
        self._out += struct.pack("<I", len(body)) + body
        return question

    def _push(self) -> None:
        while self._out:
            del self._out[: self._line.send(self._out)]

    def _hear(self, until: float) -> None:
        """Sends what waits, and takes what comes next. Raises `TimeoutError` if nothing does until then."""
        now = monotonic()
        try:
            # An agent that is full says so and hangs up: that is read below. One that has no room for more requests waits for
            # us to take its answers.
            self._line.settimeout(0)
            with suppress(BrokenPipeError, BlockingIOError):
                self._push()
            self._line.settimeout(max(until - now, 0))
            if self._version:
                heard = self._line.recv(FRAME_MAX)
            else:
                rest = HELLO_LEN - len(self._heard)
                heard, files, _, _ = socket.recv_fds(self._line, rest, 1, socket.MSG_CMSG_CLOEXEC)
                for file in files:
                    self._page = open_page(file)
        except (BlockingIOError, TimeoutError):
            if (self._owed or not self._version) and now - self._heard_at > PATIENCE:
                raise ConnectionError("the agent has stopped answering") from None
            raise TimeoutError("the agent does not answer in time") from None
        if not heard:
            raise ConnectionError("the agent has hung up")
        self._heard += heard
        self._heard_at, self._is_late = now, False
        if self._version:
            self._take_answers()
        elif len(self._heard) == HELLO_LEN:
            self._version = version_of(bytes(self._heard))
            self._heard.clear()
            self.count(connections=1)
            if self._service_name and self._version > 9:
                self._send(pack("nt", INTRODUCE, self._service_name), lambda _: None)
            try:
                threading.Thread(target=self._tell, name="breakerd", daemon=True).start()
            except RuntimeError:
                # A program that ends has no more threads. Without one nobody tells what went by the page.
                self._page = None

    def _take_answers(self) -> None:
        """Gives every answer that is complete to whoever it is owed."""
        while len(self._heard) >= 4:
            end = 4 + int.from_bytes(self._heard[:4], "little")
            if end > 4 + FRAME_MAX:
                raise ValueError(f"a frame of {end - 4} bytes, at most {FRAME_MAX} are allowed")
            if len(self._heard) < end:
                return
            question, answer = decode(bytes(self._heard[4:end]))
            del self._heard[:end]
            if question not in self._owed:
                raise ValueError(f"the agent answers question {question}, which was not asked")
            self.has_served = True
            self._owed.pop(question)(answer)

    def _give_back(self, answer: Answer) -> None:
        """A permit came after its asker had gone."""
        if answer[0] == DELAYED:
            answer = answer[2]
        if answer[0] == GRANTED and answer[1] is not None:
            self._reports.append((answer[1], (CANCELLED, None, None, 0)))

    def _place(self, service: Service, answer: Answer) -> None:
        """The agent has said where a service stands. If it stands nowhere, every call asks."""
        if self._page is not None and answer[0] == LOCATED and answer[1] < (len(self._page) - PAGE_HEADER) // PLACE_WORDS:
            tally = Tally(service, self, self._page, answer)
            self._tallies.setdefault(service.path, []).append(tally)
            service.place(tally)
            self.wake()

    def _tell(self) -> None:
        """The thread: tells what calls came to every few milliseconds while there are any. Otherwise it sleeps."""
        pause: float | None = None
        while not self.is_over:
            with suppress(queue.Empty):
                self._wake.get(timeout=pause)
                while True:
                    self._wake.get_nowait()
            with suppress(*TROUBLE), self._speaking(monotonic() + DEADLINE_MAX):
                has_news = self._tell_news(tuple(self._tallies))
                with suppress(TimeoutError):
                    self._hear(0)
                self._watch_beat()
                pause = TELLING_MIN if has_news or pause is None else min(2 * pause, TELLING_MAX)
                if not self._owed and all(tally.has_left for tally in self._all_tallies()):
                    pause = None
        for then in self._owed.values():
            then((FAILED, None, "the connection has ended"))
        self.count(reports_lost=len(self._reports) + sum(tally.lost() for tally in self._all_tallies()))

    def _all_tallies(self) -> list[Tally]:
        return [tally for tallies in tuple(self._tallies.values()) for tally in tallies]

    def _tell_news(self, paths: Iterable[str]) -> bool:
        """Tells what the page has decided, and what calls came to. Whether there was anything."""
        used: list[tuple[bytes, int]] = []
        waiting: list[tuple[bytes, int]] = []
        entries: list[tuple[bytes, int]] = []
        now, long_ago = monotonic(), monotonic_ns() - WAITING_MIN
        for path in paths:
            tallies = self._tallies[path]
            granted = rejected = 0
            for tally in tuple(tallies):
                went, refused, outcomes = tally.news(now)
                granted, rejected = granted + went, rejected + refused
                entries += [(pack("tnNTnn", path, *call, repeat), repeat) for call, repeat in outcomes if self._tells(call)]
            if granted or rejected:
                self.count(by_page=granted + rejected, granted=granted, rejected=rejected)
            under_way = min(sum(tally.under_way() for tally in tallies), UNDER_WAY_MAX)
            if granted or rejected or under_way != self._under_way.get(path, 0):
                self._under_way[path] = under_way
                used.append((pack("tnnn", path, granted, rejected, under_way), 0))
            waits = [tally.waiting(long_ago) for tally in tallies]
            calls = min(sum(calls for calls, _ in waits), UNDER_WAY_MAX)
            if calls != self._waiting.get(path, 0) and self._version > 6:
                self._waiting[path] = calls
                for_ms = (monotonic_ns() - max(until for _, until in waits)) // 1_000_000
                waiting.append((pack("tnn", path, calls, for_ms if calls else 0), 0))
            if all(tally.has_left for tally in tallies) and not under_way:
                for of_paths in (self._tallies, self._under_way, self._waiting):
                    of_paths.pop(path, None)
        reports = taken(self._reports)
        for permit, call in reports:
            if call[0] == CANCELLED or (call[0] == ABANDONED and self._version < 7):
                self._send(pack("nn", CANCEL, permit), functools.partial(self._note_taken, 0))
            else:
                self._send(pack("nnnNTn", REPORT, permit, *call), functools.partial(self._note_taken, 1))
        fallbacks = self._news_of_fallbacks()
        told_of = ((TELL_USED, used), (REPORT_BATCH, entries), (TELL_WAITING, waiting), (TELL_FALLBACKS, fallbacks))
        for kind, items in told_of:
            for at in range(0, len(items), BATCH_MAX):
                packed, calls_told = zip(*items[at : at + BATCH_MAX], strict=True)
                told = functools.partial(self._note_taken, sum(calls_told))
                self._send(pack("nn", kind, len(packed)) + b"".join(packed), told)
        return bool(used or entries or waiting or reports)

    def _news_of_fallbacks(self) -> list[tuple[bytes, int]]:
        counts: dict[str, list[int]] = {}
        for path, answered in taken(self._fallbacks):
            count = counts.setdefault(path, [0, 0])
            count[0], count[1] = count[0] + 1, count[1] + answered
        return [(pack("tnnn", path, DEGRADED, *count), 0) for path, count in counts.items()]

    def _tells(self, call: Call) -> bool:
        """Whether the agent wants to know of such a call without a permit."""
        return call[0] not in (IGNORED, CANCELLED) and (call[0] != ABANDONED or self._version > 6)

    def _note_taken(self, calls: int, answer: Answer) -> None:
        if answer[0] == FAILED:
            self.count(reports_failed=calls)

    def _watch_beat(self) -> None:
        """An agent that is stopped goes on showing what it decided last."""
        if self._page is None or not self._tallies:
            return
        beat, now = self._page[PAGE_BEAT], monotonic()
        if beat != self._beat[0]:
            self._beat = (beat, now)
        elif now - self._beat[1] > BEAT_MAX:
            raise ConnectionError("the agent's page stands still")


# What can go wrong with an agent: the connection, its bytes, or that the system has no thread to spare.
TROUBLE = (OSError, ValueError, LookupError, RuntimeError)

# No more that wait than the agent takes in one message, 16,384.
REPORTS_MAX = 8_192

# Times in seconds, but for the nanoseconds of `WAITING_MIN`.
DEADLINE_MAX = 3_600.0  # Nobody waits longer for a breaker.
TELLING_MIN, TELLING_MAX = 0.005, 0.1  # How long successes wait while calls are made, and after a time without.
PATIENCE = 1.0  # An agent that is asked and says nothing for so long is stopped or stuck.
BEAT_MAX = 1.5  # Three times the longest pause between two beats.
TURN_MAX = 0.005  # Whoever speaks is done in a fraction of this, unless he waits for a slow agent.
FAREWELL = 0.1  # How long a program that ends may wait until the agent has heard the last of it.
WAITING_MIN = 1_000_000_000  # After so long the agent is told of a call, should the process be killed. Most end before.
