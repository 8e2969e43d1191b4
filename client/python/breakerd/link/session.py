"""One connection to the agent.

Calling threads send their own requests. The thread that holds the connection sends those of all waiting threads, so a
burst costs few round trips. A background thread reports outcomes. Failures, and calls with a permit from the agent, are
reported by the calling thread, so they arrive even if the process exits at once. A process that cannot have that
thread asks the agent for every call.

Every wait is bounded, and counts from when a request was written: time that a thread spends waiting for the CPU or the
GIL is not the agent's silence. A thread that times out leaves the buffers for the next thread to continue with, so
answers are delivered to callbacks, not to threads.
"""

import functools
import itertools
import math
import os
import socket
import struct
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from time import monotonic

from ..base import forks
from ..base.names import prefixes
from ..base.wire import (
    ACQUIRE,
    ATTEMPT,
    BATCH_MAX,
    BORROW,
    CALLS_NOTE,
    CANCEL,
    CLASS_SEPARATOR,
    CONTINUED,
    DELAYED,
    FAILED,
    FRAME_MAX,
    GRANTED,
    HELLO,
    HELLO_LEN,
    HOLD,
    INTRODUCE,
    LAG,
    LATE,
    LOCATE,
    LOCATED,
    PICK_AGENT,
    POOL_MARKER,
    QUERY,
    RELEASE,
    REPORT,
    REPORT_BATCH,
    RETRY_AFTER_PREFIX,
    SECOND_ATTEMPT,
    SERVES,
    TELL_FALLBACKS,
    TELL_USED,
    TELL_WAITING,
    VERDICT,
    WEIGHTS_MARKER,
    AgentTooOldError,
    Answer,
    check_welcome,
    decode,
    decode_limits,
    pack,
)
from ..call.page import (
    BEAT_MAX,
    PAGE_BEAT,
    PAGE_HEADER,
    PAGE_RESTRICTS,
    PLACE_WORDS,
    Slot,
    Tally,
    clock_offset,
    holders,
    is_live,
    open_page,
    taken,
)
from ..choose.notes import Notes
from ..choose.weights import Subscription, WeightFeed
from ..outcome.results import CANCELLED, TIMEOUT
from ..permit import UNUSED, Call
from ..pool import origins
from ..pool.accounts import Accounts
from ..pool.progress import Progress, acquiring
from ..pool.slots import Ticket, borrowed
from ..service import Service
from ..wait.queues import Queues
from .backlog import Backlog
from .lag import LagMeter
from .reporter import INTERVAL_MAX, INTERVAL_MIN, Reporter
from .tallies import News, Tallies


class _Acquire:
    """A request for a permit. Either its answer arrives or its caller gives up; `setdefault` decides atomically."""

    __slots__ = ("call", "origin", "pick", "result", "service", "ticket", "wait_us")

    def __init__(self, service: Service, pick: int, wait_us: int) -> None:
        self.wait_us = wait_us
        self.service = service
        self.pick = pick
        self.origin = origins.asking.get()
        self.ticket = borrowed.get()
        self.call = acquiring.get()
        self.result: dict[None, Answer | None] = {}


class Session:
    """A connection with its unanswered requests and unsent reports."""

    def __init__(
        self,
        line: socket.socket,
        count: Callable[..., None],
        service_name: str | None = None,
        backlog: Backlog | None = None,
        slots: dict[str, Slot] | None = None,
        hello: bytes = HELLO,
        on_answer: Callable[[], None] = lambda: None,
        accounts: Accounts | None = None,
        queues: Queues | None = None,
        on_outcomes: Callable[[list[tuple[str, Call, int]]], None] = lambda _: None,
        served_names: Sequence[str] = (),
        client: Callable[[], object] = lambda: None,
    ) -> None:
        self._client = client  # A weak reference.
        self._is_released = False
        self._served_names = served_names  # The client appends to it.
        self._served_names_sent = 0
        self.on_outcomes = on_outcomes
        self._queues = queues or Queues()
        self._accounts = accounts or Accounts(None, has_local_breaker=False)
        self._on_answer = on_answer
        self.is_over = False
        self.has_served = False
        self.was_silent = False  # Whether it ended because the agent stopped answering.
        self.was_too_old = False  # Or because the agent is too old.
        self.count = count
        self._backlog = Backlog(count) if backlog is None else backlog
        self._slots = {} if slots is None else slots
        self._acquires: dict[_Acquire, bool] = {}  # Those not yet sent, in order.
        self._resumed: list[tuple[Service, Tally]] = []
        self._line = line
        self._file = os.fstat(line.fileno())
        self._reporter = Reporter()
        self._lag = LagMeter()
        self._service_name = service_name
        self._lock = threading.Lock()
        self._page: memoryview | None = None
        self._ahead = 0
        self._beat = (0, 0.0)
        self._tallies = Tallies()
        self._reports: list[tuple[int, Call]] = []
        self._slot_notes: list[bytes] = []
        self._reports_by_path: list[tuple[str, Call]] = []
        self._fallbacks: list[tuple[str, int, bool]] = []
        self._second_attempts: list[bytes] = []
        self._feed = WeightFeed(self._reporter.wake_within)
        self._notes = Notes()
        self._read_at = 0.0
        self._is_greeted = False
        self._next_id = 0
        self._owed: dict[int, Callable[[Answer], None]] = {}
        self._out = bytearray(hello)
        self._heard = bytearray()
        self._origin = (0, 0)  # That of the last call in or beside a shared pool.
        self._silent_since: float | None = None  # When a request was written that nothing has arrived after.

    @property
    def is_connected(self) -> bool:
        """Whether the agent has said hello, and the connection has not ended."""
        return self._is_greeted and not self.is_over

    @property
    def awaits_answers(self) -> bool:
        """Whether the agent has yet to confirm a report, or to answer another request."""
        return bool(self._owed)

    def ask(self, service: Service, pick: int, wait: float, wait_us: int = 0) -> Answer:
        """Requests a permit, with `wait_us` as an attempt. Raises `TimeoutError` after a silence of `wait` seconds."""
        self._lag.note_caller()
        acquire = _Acquire(service, pick, wait_us)
        self._acquires[acquire] = True
        try:
            self._converse(wait, lambda: bool(acquire.result), self._send_acquires)
        except BaseException as error:
            self._acquires.pop(acquire, False)
            answer = acquire.result.setdefault(None, None)
            if answer is not None and isinstance(error, TimeoutError):
                return answer
            if answer is not None:
                self.give_back(answer)
            raise
        return acquire.result[None] or (FAILED, None, "the request was withdrawn")

    def may_refuse(self) -> bool:
        """Returns whether the page shows a live agent that may refuse a call to some service."""
        page = self._page
        return page is not None and page[PAGE_RESTRICTS] != 0 and is_live(page, self._ahead)

    def ask_why(self, path: str, wait: float, take: Callable[[Answer], None]) -> None:
        """Asks why calls are refused. A late answer still reaches `take`, for the next call."""

        def hear(answer: Answer) -> None:
            if answer[0] == VERDICT and len(answer[1]) > 1:
                take(tuple(answer[1]))

        self.request(pack("nt", QUERY, path), wait, hear)

    def request(self, request: bytes, wait: float, take: Callable[[Answer], None]) -> None:
        """Sends a request and waits for its answer. A late answer still reaches `take`."""
        unsent, answers = [request], []

        def hear(answer: Answer) -> None:
            take(answer)
            answers.append(answer)

        def send() -> None:
            if unsent:
                self._send(unsent.pop(), hear)

        self._converse(wait, lambda: bool(answers), send)

    def subscription(self, path: str, offered: int) -> Subscription | None:
        """Returns a service's subscription with the weights that have arrived, if it has one. Never waits."""
        if monotonic() - self._read_at > WEIGHTS_AGE_MAX:
            self.poll()
        if found := None if self.is_over else self._feed.current(path):
            found.offer(offered)
        return found

    def follow_weights(self, path: str, offered: int, wait: float) -> Subscription | None:
        """Returns a service's subscription. Only a new one waits for its weights."""

        def is_answered() -> bool:
            found = self._feed.current(path)
            return found is not None and not found.is_awaited

        def send() -> None:
            if self._feed.current(path) is None:
                self._feed.subscribe(path, offered)
                self._tell_choices()
                # Silence is timed only while an answer is owed.
                self._send(pack("nn", TELL_USED, 0), lambda _: None)
                self.wake_soon()

        if self.is_over or not is_answered():
            try:
                self._converse(wait, is_answered, send)
            except TimeoutError:
                if (late := self._feed.current(path)) is None:
                    raise
                late.is_awaited = False
        if subscription := self._feed.current(path):
            subscription.offer(offered)
        return subscription

    def poll(self) -> None:
        """Reads without waiting. Nothing else reads an idle connection, so the agent may have closed it unnoticed."""
        with suppress(*TROUBLE), self._speaking(0):
            self._hear_all()

    def slot_in(self, answer: Answer) -> Slot | None:
        """Returns the slot in an answer to `LOCATE`, if there is one."""
        page = self._page
        if page is None or answer[0] != LOCATED or answer[1] >= (len(page) - PAGE_HEADER) // PLACE_WORDS:
            return None
        return Slot.of(page, answer)

    def resume(self, service: Service) -> Tally | None:
        """Returns an idle service to its slot without waiting for the agent, if the page shows that it is live."""
        slot = self._slots.get(service.path)
        if slot is None or slot.words is not self._page or slot.live_word() is None:
            return None
        self.poll()
        self._lag.note_caller()
        tally = Tally(service, self, slot)
        service.asked_on = self
        service.place(tally)
        self._resumed.append((service, tally))
        if self.is_over:
            tally.leave()
            return None
        self.wake_soon()
        return tally

    def report(self, permit: int, call: Call) -> None:
        """Reports the outcome of a permitted call."""
        forks.check()
        # No limit applies: a lost report would occupy the permit's slot, and the agent limits the number of permits.
        if self.is_over:
            self.count(reports_lost=1)
        else:
            self._reports.append((permit, call))
            # A finalizer may cancel a permit while this thread holds the lock, so cancelling must not wait for it.
            self.wake() if call[0] == CANCELLED and self._reporter.is_running else self.tell_at_once()

    def hold(self, ticket: Ticket) -> None:
        """Has the agent keep a permit's slot after its report. That report carries the message."""
        self._slot_notes.append(HOLD + pack("n", ticket.permit))

    def release(self, ticket: Ticket) -> None:
        """Frees that slot."""
        if not self.is_over:
            self._slot_notes.append(RELEASE + pack("n", ticket.permit))
            self.wake() if self._reporter.is_running else self.tell_at_once()

    def report_without_permit(self, path: str, call: Call) -> None:
        """Reports the outcome of a call that neither the page nor the agent keeps track of."""
        if call[0] != CANCELLED:
            self._reports_by_path.append((path, call))
            self.tell_at_once()

    def fell_back(self, path: str, kind: int, answered: bool) -> None:
        """Queues a report of a fallback, or drops it if the queue is full."""
        if self.is_connected and len(self._fallbacks) < FALLBACKS_MAX:
            self._fallbacks.append((path, kind, answered))
            self.wake_soon() if self._reporter.is_running else self.tell_at_once()

    def report_second_attempt(self, path: str, *, is_late: bool, has_saved: bool) -> None:
        """Queues a report of a second attempt, or drops it if the queue is full."""
        if self.is_connected and len(self._second_attempts) < SECOND_ATTEMPTS_MAX:
            self._second_attempts.append(SECOND_ATTEMPT + pack("tnn", path, is_late, has_saved))
            self.wake() if self._reporter.is_running else self.tell_at_once()

    def report_lookup(self, path: str, name: str, addresses: Sequence[str]) -> None:
        """Queues a DNS answer, even before the agent has said hello."""
        if self._notes.add_lookup(path, name, addresses):
            self.wake_soon() if self._reporter.is_running else self.tell_at_once()

    def report_test(self, path: str, instance: str) -> None:
        """Reports that a test begins, before the agent asks another process for it."""
        self._notes.add_test(path, instance)
        self.tell_at_once()

    def tell_at_once(self, *paths: str) -> None:
        """Reports these services' outcomes now, or leaves that to the reporting thread if the connection stays busy."""
        if not (self._is_greeted and self._lock.acquire(timeout=TURN_MAX)):
            self._tallies.hurry()
            self.wake()
            return
        try:
            if not self.is_over:
                self._adopt_resumed()
                self._tell_news(self._tallies.visit_due(*paths))
                self._push()
        except TROUBLE:
            self.end()
        finally:
            self._lock.release()
        if self._out or len(self._owed) > UNREAD_MAX:
            self.wake()
        else:
            # A caller that asks for its permits reads the answers itself.
            self._reporter.wake_within(INTERVAL_MIN if paths else WATCH_INTERVAL)

    def note_calls(self, path: str) -> None:
        """Has the reporting thread visit a service that was quiet."""
        self._lag.note_caller()
        self._tallies.stir(path)
        self._reporter.wake_soon()

    def wake(self) -> None:
        """Has the reporting thread begin a round now."""
        self._reporter.wake()

    def wake_soon(self) -> None:
        """Like `wake`, for news that can wait for the next regular round."""
        self._reporter.wake_soon()

    def flush(self, wait: float) -> bool:
        """Sends pending reports. Returns whether the agent has answered them all within `wait` seconds."""
        until = monotonic() + wait
        with suppress(*TROUBLE), self._speaking(wait):
            self._adopt_resumed()
            self._tell_pools()
            if self._tell_queues(is_urgent=True):
                # They get no reply, so that to an empty report confirms them.
                self._send(pack("nn", TELL_USED, 0), lambda _: None)
            self._tallies.hurry()
            self._tell_news(self._tallies.visit_due())
            while self._backlog and not self._is_greeted and monotonic() < until:
                self._hear(until - monotonic())
            while self._is_greeted and (self._owed or self._backlog) and monotonic() < until:
                self._send_backlog()
                self._hear(until - monotonic())
            self._push()
            return not (self._owed or self._backlog)
        return False

    def finish(self) -> None:
        """Sends pending reports and waits for the answers, because an agent that cannot reply may stop reading."""
        self.flush(FAREWELL)
        self.end()

    def end(self) -> None:
        """Closes the connection and stops using its page."""
        self.is_over = True
        self._line.close()
        self._accounts.orphan_calls()
        for tally in (*self._tallies.all(), *(tally for _, tally in tuple(self._resumed))):
            tally.leave()
        self.wake()

    def outlive_client(self) -> None:
        """Has the reporting thread finish the session. It takes no lock and sends nothing, because a finalizer calls it."""
        self._is_released = True
        self.wake() if self._reporter.is_running else self.disown()

    def disown(self) -> None:
        """Ends a session that a child has inherited. The child may have closed the descriptor, and reused its number."""
        descriptor = self._line.detach()
        with suppress(OSError):
            if os.path.samestat(os.fstat(descriptor), self._file):
                os.close(descriptor)
        self.end()

    @contextmanager
    def _speaking(self, wait: float) -> Iterator[None]:
        """Locks the connection for this thread. Any `TROUBLE` other than a time-out closes it."""
        # Under gevent, the reporting thread is a greenlet, which survives a fork.
        forks.check()
        if not self._lock.acquire(timeout=wait):
            raise TimeoutError("timed out behind other requests to the agent")
        try:
            if self.is_over:
                raise ConnectionError("the connection was closed")
            yield
        except TimeoutError:
            raise
        except TROUBLE as trouble:
            self.was_too_old |= isinstance(trouble, AgentTooOldError)
            self.end()
            raise
        finally:
            self._lock.release()

    def _converse(self, wait: float, is_answered: Callable[[], bool], send: Callable[[], None]) -> None:
        """Sends once the agent has said hello, and reads until the answer is there or the agent is silent for `wait`."""
        # The holder of the lock notices a silent agent, so a caller that may wait need not time the lock.
        queueing = wait + QUEUEING_MAX * (wait >= GRACE)
        until = monotonic() + queueing
        with self._speaking(queueing):
            try:
                if self._silent_since is not None and monotonic() - self._silent_since >= wait and not is_answered():
                    # Send nothing more to a silent agent.
                    self._hear(0)
                while not is_answered():
                    if self._is_greeted:
                        send()
                    self._hear(wait)
                    if monotonic() > until + QUEUEING_MAX and not is_answered():
                        raise TimeoutError("the agent did not respond in time")
            except TimeoutError:
                # The reporting thread reads the late answer if no other request does.
                self.wake()
                raise

    def _send_acquires(self) -> None:
        """Queues the waiting requests for permits and, the first time, for their services' slots."""
        if not self._reporter.start(self):
            self._send_backlog()
        acquires = list(self._acquires)
        if continued := {prefixes(acquire.service.path)[0] for acquire in acquires if self._progress(acquire)}:
            # The agent must know the earlier outcomes of these requests.
            self._adopt_resumed()
            self._tell_news(self._tallies.visit(path for path in self._tallies.active() if prefixes(path)[0] in continued))
        elif self._reports or self._slot_notes:
            # Calls that have ended must free their permits first.
            self._tell_news(News())
        # The agent must know the pool of each of these calls.
        self._tell_pools(is_urgent=True)
        self._tell_queues()
        for acquire in acquires:
            service = acquire.service
            if not self._acquires.pop(acquire, False):
                continue
            if acquire.origin != self._origin:
                self._origin = acquire.origin
                self._send_frame(CALLS_NOTE + pack("nn", *acquire.origin))
            progress = self._progress(acquire)
            request = pack("ntNnn", ACQUIRE, service.path, None, 0, PICK_AGENT if progress else acquire.pick)
            self._send(request, functools.partial(self._answer, acquire), self._prefix(acquire, progress))
            if (
                acquire.pick == PICK_AGENT
                and self._reporter.is_running
                and self._page is not None
                and service.asked_on is not self
            ):
                service.asked_on = self
                self._locate(service)

    def _progress(self, acquire: _Acquire) -> Progress | None:
        return acquire.call.progress(acquire.service.path) if acquire.call else None

    def _prefix(self, acquire: _Acquire, progress: Progress | None) -> bytes:
        """Returns the start of the message that wraps a request for a permit, if it needs one."""
        ticket = acquire.ticket
        held = ticket.permit if ticket and ticket.session is self else None
        if progress:
            return CONTINUED + pack("nnNn", *progress, held, acquire.wait_us)
        if held is not None:
            return BORROW + pack("nn", held, acquire.wait_us)
        return ATTEMPT + pack("n", acquire.wait_us) if acquire.wait_us else b""

    def _answer(self, acquire: _Acquire, answer: Answer) -> None:
        if acquire.result.setdefault(None, answer) is None:
            self.give_back(answer)

    def _locate(self, service: Service) -> None:
        self._send(pack("nt", LOCATE, service.path), functools.partial(self._place, service))

    def _adopt_resumed(self) -> None:
        """Starts reporting for services that have returned to their slots, and asks whether their limits still hold."""
        for service, tally in tuple(self._resumed):
            self._tallies.add(tally)
            del self._resumed[0]
            self._locate(service)

    def _send(self, request: bytes, then: Callable[[Answer], None], prefix: bytes = b"") -> int:
        """Queues a request and returns its id."""
        question = self._next_id
        self._next_id = (question + 1) % 2**32
        self._owed[question] = then
        self._send_frame(prefix + pack("n", question) + request)
        return question

    def _send_frame(self, body: bytes) -> None:
        self._out += struct.pack("<I", len(body)) + body

    def _push(self) -> None:
        """Writes as much as the socket takes."""
        if self._out:
            self._set_timeout(0)
            # Reading must go on if writing fails. An agent at its connection limit sends the reason before it
            # disconnects, and one with a full buffer waits for us to read its answers.
            with suppress(BrokenPipeError, BlockingIOError):
                while self._out:
                    del self._out[: self._line.send(self._out)]
        if self._silent_since is None and (self._owed or not self._is_greeted):
            self._silent_since = monotonic()

    def _set_timeout(self, seconds: float) -> None:
        """Setting it is a system call."""
        if self._line.gettimeout() != seconds:
            self._line.settimeout(seconds)

    def _hear_all(self) -> None:
        """Sends queued requests, and reads what has arrived."""
        with suppress(TimeoutError):
            while self._hear(0) == FRAME_MAX:
                pass

    def _hear(self, wait: float) -> int:
        """Sends queued requests, and returns the bytes of one read. Raises `TimeoutError` after a silence of `wait` seconds."""
        self._push()
        self._read_at = monotonic()
        silence = 0 if self._silent_since is None else monotonic() - self._silent_since
        try:
            self._set_timeout(max(wait - silence, 0))
            if self._is_greeted:
                heard = self._line.recv(FRAME_MAX)
            else:
                rest = HELLO_LEN - len(self._heard)
                heard, files, _, _ = socket.recv_fds(self._line, rest, 1, socket.MSG_CMSG_CLOEXEC)
                for file in files:
                    self._page = open_page(file)
                    self._ahead = 0 if self._page is None else clock_offset(self._page)
        except BlockingIOError, TimeoutError:
            if wait > silence:
                # A busy event loop may fire the timer although the answer has arrived.
                return self._hear(0)
            if silence > PATIENCE:
                self.was_silent = True
                raise ConnectionError("the agent has stopped responding") from None
            raise TimeoutError("the agent did not respond in time") from None
        if not heard:
            raise ConnectionError("the agent closed the connection")
        self._heard += heard
        self._silent_since = None
        if self._is_greeted:
            self._take_answers()
        elif len(self._heard) == HELLO_LEN:
            check_welcome(bytes(self._heard))
            self._is_greeted = True
            self._heard.clear()
            self.count(connections=1)
            self._accounts.connected()
            self._queues.connected()
            if self._service_name:
                self._send(pack("nt", INTRODUCE, self._service_name), lambda _: None)
            self._tell_served_names()
            self._reporter.start(self)
            # A full pool sends no request that would wake the thread.
            if self._accounts.active or self._queues.active or self._notes.unsent:
                self.wake()
        return len(heard)

    def _take_answers(self) -> None:
        """Passes each complete answer to its callback."""
        while len(self._heard) >= 4:
            end = 4 + int.from_bytes(self._heard[:4], "little")
            if end > 4 + FRAME_MAX:
                raise ValueError(f"a frame of {end - 4} bytes, at most {FRAME_MAX} are allowed")
            if len(self._heard) < end:
                return
            body = bytes(self._heard[4:end])
            del self._heard[:end]
            if body.startswith(POOL_MARKER):
                self._accounts.set_limits(*decode_limits(body))
                continue
            if body.startswith(WEIGHTS_MARKER):
                self._feed.receive(body)
                continue
            question, answer = decode(body)
            if question not in self._owed:
                raise ValueError(f"response to unknown request {question}")
            self.has_served = True
            self._on_answer()
            self._owed.pop(question)(answer)
            if self._backlog:
                self.wake()

    def give_back(self, answer: Answer) -> None:
        """Cancels a permit whose caller has stopped waiting for it."""
        if answer[0] == DELAYED:
            answer = answer[2]
        if answer[0] == GRANTED and answer[1] is not None:
            self._reports.append((answer[1], UNUSED))
            self.wake()

    def _place(self, service: Service, answer: Answer) -> None:
        """Handles the answer to `LOCATE`. If the service has no slot, every call asks the agent."""
        if self.is_over:
            return
        before, slot = service.placed, self.slot_in(answer)
        if slot is None:
            self._slots.pop(service.path, None)
        elif before is not None and before.session is self and before.slot.located == answer:
            return
        else:
            if len(self._slots) >= SLOTS_MAX:
                self._slots.pop(next(iter(self._slots)))
            self._slots[service.path] = slot
            tally = Tally(service, self, slot)
            self._tallies.add(tally)
            service.place(tally)
            self.wake_soon()
        if before is not None:
            before.leave()

    def run_round(self, delay: float) -> float:
        """Sends what is due, and reads what has arrived. Returns when the reporting thread must do so again."""
        due_at = monotonic() + INTERVAL_MAX
        with suppress(*TROUBLE), self._speaking(DEADLINE_MAX):
            if lag := self._lag.measure(delay):
                self._send_frame(LAG + pack("n", int(lag * 1e6)))
            self._adopt_resumed()
            if self._tallies.are_sole_holders(holders(self._client)):
                # That finalizes the client.
                for tally in self._tallies.all():
                    tally.leave()
            if self._silent_since is None:
                self._send_backlog()
            awaits_limits = self._accounts.has_urgent_reports()
            self._tell_pools()
            self._tell_news(self._tallies.visit_due())
            self._tell_queues()
            self._hear_all()
            if self._silent_since is None:
                self._send_backlog()
            self._watch_beat()
            due_at = self._next_round(awaits_limits=awaits_limits)
        if self._is_released:
            self.flush(PATIENCE)
            self.end()
        return due_at

    def _next_round(self, *, awaits_limits: bool) -> float:
        if awaits_limits or self._out or self._lag.is_measuring():
            pause = INTERVAL_MIN
        elif self._owed:
            pause = INTERVAL_MAX
        else:
            pause = WATCH_INTERVAL if self._feed.subscriptions or self._tallies.use_page() else math.inf
        return min(
            monotonic() + pause,
            self._tallies.due_at(),
            self._feed.due_at(),
            self._accounts.due_at(),
            self._queues.due_at(),
        )

    def conclude(self) -> None:
        """Counts what the connection has left unanswered or unsent, as the reporting thread's last task."""
        with self._lock:
            for then in self._owed.values():
                then((FAILED, None, "the connection was closed"))
        unsent = len(self._reports) + len(self._reports_by_path)
        self.count(reports_lost=unsent + sum(tally.lost() for tally in self._tallies.all()))
        if self._is_released and self._page is not None:
            # The mapping has a descriptor, which a permit that has ended would keep open.
            self._page.release()

    def _tell_pools(self, *, is_urgent: bool = False) -> None:
        """Queues the reports on worker pools that are due."""
        if self._is_greeted:
            for report in self._accounts.reports(is_urgent=is_urgent):
                self._send_frame(report)

    def _tell_queues(self, *, is_urgent: bool = False) -> bool:
        """Like `_tell_pools`, for waiting calls. Returns whether there were any."""
        reports = self._queues.reports(is_urgent=is_urgent) if self._is_greeted else []
        for report in reports:
            self._send_frame(report)
        return bool(reports)

    def _tell_served_names(self) -> None:
        while self._served_names_sent < len(self._served_names) and self._is_greeted:
            self._send_frame(SERVES + pack("t", self._served_names[self._served_names_sent]))
            self._served_names_sent += 1

    def _tell_choices(self) -> None:
        if self._notes.unsent and self._is_greeted:
            for frame in itertools.chain(*taken(self._notes.unsent)):
                self._send_frame(frame)
            # They get no reply, and `flush` needs one.
            self._send(pack("nn", TELL_USED, 0), lambda _: None)
        if self._feed.subscriptions or self._feed.unsent or self._feed.watched:
            for frame in self._feed.frames(self._fields):
                self._send_frame(frame)

    def _tell_news(self, news: News) -> None:
        """Queues reports of the page's decisions and of outcomes."""
        self._tell_served_names()
        entries = self._entries([(path, call, 1) for path, call in taken(self._reports_by_path)] + news.outcomes)
        used = [(pack("tnnn", *counts), 0) for counts in news.used]
        waiting = [(pack("tnn", *counts), 0) for counts in news.waiting]
        if used:
            granted, rejected = sum(counts[1] for counts in news.used), sum(counts[2] for counts in news.used)
            self.count(by_page=granted + rejected, granted=granted, rejected=rejected)
        reports = taken(self._reports)
        # Collected last and sent first, so that an instance's failure always precedes the service's report of it.
        self._tell_choices()
        for note in taken(self._slot_notes):
            self._send_frame(note)
        for permit, call in reports:
            if call[0] == CANCELLED:
                self._send(pack("nn", CANCEL, permit), functools.partial(self._note_taken, 0))
            else:
                self._send(pack("nnnNTn", REPORT, permit, *self._fields(call)), functools.partial(self._note_taken, 1))
        fallbacks = self._news_of_fallbacks() if self._fallbacks else []
        told_of = ((TELL_USED, used), (REPORT_BATCH, entries), (TELL_WAITING, waiting), (TELL_FALLBACKS, fallbacks))
        for kind, items in told_of:
            if items:
                self._send_batches(kind, items)
        if self._second_attempts:
            for report in taken(self._second_attempts):
                self._send_frame(report)
            # They get no reply, and `flush` needs one.
            self._send(pack("nn", TELL_USED, 0), lambda _: None)

    def _send_backlog(self) -> None:
        if self._backlog:
            self._send_batches(REPORT_BATCH, self._entries(self._backlog.take()))

    def _send_batches(self, kind: int, items: list[tuple[bytes, int]]) -> None:
        """Queues encoded items, each with the number of outcomes that it reports."""
        for at in range(0, len(items), BATCH_MAX):
            packed, calls_told = zip(*items[at : at + BATCH_MAX], strict=True)
            told = functools.partial(self._note_taken, sum(calls_told))
            self._send(pack("nn", kind, len(packed)) + b"".join(packed), told)

    def _entries(self, outcomes: list[tuple[str, Call, int]]) -> list[tuple[bytes, int]]:
        """Counts and encodes outcomes that have no permit."""
        if outcomes := [outcome for outcome in outcomes if outcome[1][0] != CANCELLED]:
            self.on_outcomes(outcomes)
        return [self._entry(*outcome) for outcome in outcomes]

    def _entry(self, path: str, call: Call, repeat: int) -> tuple[bytes, int]:
        return pack("tnNTnn", path, *self._fields(call), repeat), repeat

    def _fields(self, call: Call) -> tuple[int, int | None, str | None, int]:
        """Returns the fields of a report. The kind carries the class names and the wait."""
        outcome, took_us, kind, origin, classes = call
        if classes is LATE:
            return outcome, took_us, CLASS_SEPARATOR.join((kind or "", *LATE)), origin
        wait = classes[-1] if classes and classes[-1].startswith(RETRY_AFTER_PREFIX) else None
        classes = classes[:-1] if wait else classes
        if classes and (kind or outcome == TIMEOUT):
            kind = CLASS_SEPARATOR.join((kind or "timeout", *classes))
        if wait:
            kind = CLASS_SEPARATOR.join((kind or "", wait))
        return outcome, took_us, kind, origin

    def _news_of_fallbacks(self) -> list[tuple[bytes, int]]:
        counts: dict[tuple[str, int], list[int]] = {}
        for path, kind, answered in taken(self._fallbacks):
            count = counts.setdefault((path, kind), [0, 0])
            count[0], count[1] = count[0] + 1, count[1] + answered
        return [(pack("tnnn", *fallback, *count), 0) for fallback, count in counts.items()]

    def _note_taken(self, calls: int, answer: Answer) -> None:
        if answer[0] == FAILED:
            self.count(reports_failed=calls)

    def _watch_beat(self) -> None:
        """Raises if the heartbeat has stopped, because a suspended agent's page keeps showing stale decisions."""
        if self._page is None or not self._tallies:
            return
        beat, now = self._page[PAGE_BEAT], monotonic()
        if beat != self._beat[0]:
            self._beat = (beat, now)
        elif now - self._beat[1] > BEAT_MAX:
            self.was_silent = True
            raise ConnectionError("the agent's heartbeat has stopped")


# Errors in talking to the agent: a failed connection, a malformed message, or no thread available.
TROUBLE = (OSError, ValueError, LookupError, RuntimeError)

FALLBACKS_MAX = SECOND_ATTEMPTS_MAX = 8_192  # Queued reports of each.
SLOTS_MAX = 16_384  # Remembered slots: as many as a page has.
UNREAD_MAX = 16  # Answers. The socket's buffer holds a few hundred, however short.

# Times in seconds.
DEADLINE_MAX = 3_600.0  # Longer than any caller would wait for a breaker.
WATCH_INTERVAL = 0.5  # Between rounds without calls, while the page or weights are in use: that of the heartbeat.
WEIGHTS_AGE_MAX = 0.005  # A choice reads the connection first if nothing has for this long.
PATIENCE = 1.0  # An agent that does not answer for this long is suspended or stuck.
GRACE = 0.25  # Added to the deadline of a call that the agent may refuse. Longer than a CPU quota stops a process.
QUEUEING_MAX = 2.0  # How long such a call waits behind other threads while the agent answers them.
TURN_MAX = 0.005  # The lock is held for a fraction of this, unless its holder waits for a slow agent.
FAREWELL = 0.1  # How long an exiting program waits for its last reports to be acknowledged.
