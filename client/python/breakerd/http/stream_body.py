"""Reports an adapter's stream: at its headers, or later if it may break early or stall.

`agent/docs/internals/lines.md` has the rules.
"""

import threading
import weakref
from collections.abc import Callable
from time import monotonic

from ..base import forks
from ..base.sweep import Sweep
from ..base.timer import Timer
from ..base.wire import CALL_US_MAX
from ..call import nesting
from ..call.reading import Reading
from ..call.stalls import Waits
from ..outcome.outcomes import GOOD, TIMED_OUT, classes_of, is_interruption, is_lost_connection, of_error
from ..outcome.results import FAILURE, SERVICE, SUCCESS, TIMEOUT, Outcome
from ..permit import Permit, Target
from ..pool.pool import lock

EARLY, SILENCE_MAX = 5.0, 2.0  # Seconds to an early break: from the headers, and from the last data.
REVIEW_INTERVAL = 0.1  # Seconds. A fraction of the shortest patience.
DEFERRING_STRIKES = 2
BROKEN: Outcome = (FAILURE, "stream_broken", SERVICE)


class StreamBody(Reading):
    """The body of a successful response with a stream's media type. It is in flight only while it seems to stall."""

    def __init__(
        self, permit: Permit, service: Target, judge_link: Callable[[int, str | None, int], None] | None = None
    ) -> None:
        self._service, self._judge_link = service, judge_link
        history = service.histories.of(service.path)
        self._waits = Waits(history)
        # Each is acquired once, because a timer competes with the reader.
        self._ending, self._reporting = threading.Lock(), threading.Lock()
        self._flight: object = None  # What counts it while it is in flight.
        super().__init__(permit, permit._took_us())
        guards = nesting.guards_around(service.path) if permit._lender else []
        for guard in guards:
            guard.on_failure = history.note_trouble
        self._guards = [weakref.ref(guard) for guard in guards]
        strikes, is_probe = service.strikes.count(service.path), permit._probe is not None
        self._keeps_probe = is_probe and (history.is_troubled or bool(history.overdue))
        self._awaits_stall = self._keeps_probe or not is_probe
        self._counts_break = strikes >= DEFERRING_STRIKES
        if self._is_due():
            self._succeed()
        else:
            permit._defer(self._took_us)
            _sweep.add(self._review)
        if strikes or self._keeps_probe:
            _timer.schedule(self._note_lasted)

    def resume(self) -> None:
        self.reader = threading.get_ident()
        self._waits.ask()
        if self._waits.history.overdue:
            self._update_flight()

    def pause(self) -> None:
        self.reader = None
        # One read may be inside another.
        if self._waits.is_waiting and not self._ending.locked():
            self._waits.hear()
            if self._flight:
                self._update_flight()
            if not self._reporting.locked() and self._is_due(has_heard=True):
                self._succeed()

    def suspend(self) -> None:
        """A read is cancelled, but the stream remains usable. The caller has given up if it closes the stream next."""
        self._waits.suspend()

    __enter__ = resume

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        """A read that returns may have found the end instead of data, so `pause` or `end` must follow."""
        if error is not None:
            self.fail(error)

    def __del__(self) -> None:
        self.close()

    def finish(self) -> None:
        self.end()

    def end(self) -> None:
        if _claim(self._ending):
            self._waits.finish()
            self._leave(is_closed=False)

    def close(self) -> None:
        if _claim(self._ending):
            self._stop(None)

    def fail(self, error: BaseException, _outcome: Outcome | None = None) -> None:
        if not _claim(self._ending):
            return
        if is_lost_connection(error):
            self._break(error)
        elif is_interruption(error) or of_error(error)[0] == TIMEOUT:
            self._stop(error)
        else:
            self._leave(is_closed=True)

    def _stop(self, error: BaseException | None) -> None:
        """The caller has stopped before the end."""
        is_timeout = error is not None and of_error(error)[0] == TIMEOUT
        if self._waits.is_unanswered and self._waits.give_up(is_timeout=is_timeout):
            self._report_stall(error)
            self._leave(is_closed=True)
            return
        if not (self._waits.is_unanswered or is_timeout):
            self._waits.finish()
        self._leave(is_closed=True)
        if is_timeout:
            self._blame_link()

    def _break(self, error: BaseException) -> None:
        if self._has_lasted():
            self._leave(is_closed=False)
        elif monotonic() - self._waits.heard_at <= SILENCE_MAX:
            self._service.strikes.note_break(self._service.path, self._waits.began)
            if self._counts_break and self._claim_report():
                self._permit._fail(error, BROKEN, self._took_us)
                return
        self._succeed()
        self._blame_link()

    def _leave(self, *, is_closed: bool) -> None:
        """Ends a stream that has not broken early."""
        service = self._service
        service.strikes.note_success(service.path, self._waits.began, is_closed=is_closed and not self._has_lasted())
        self._succeed()

    def _blame_link(self) -> None:
        """The connection is bad, although the call is a success."""
        if self._judge_link:
            self._judge_link(FAILURE, BROKEN[1], 0)

    def _report_stall(self, error: BaseException | None) -> None:
        permit, waited_us = self._permit, min(int(self._waits.seconds() * 1e6), CALL_US_MAX)
        if self._claim_report():
            permit._end(*TIMED_OUT, waited_us) if error is None else permit._fail(error, TIMED_OUT, waited_us)
            return
        call = (TIMEOUT, waited_us, None, SERVICE, () if error is None else classes_of(error))
        if permit._observer is not None:
            permit._observer.ended(call)
        if all(guard.has_ended for guard in self._live_guards()):
            self._service.report_without_permit(call)

    def _succeed(self) -> None:
        if not self._claim_report():
            return
        if self._keeps_probe and self._waits.has_data:
            self._waits.history.note_recovery()
        if self._keeps_probe and not self._has_lasted():
            # A guard around it may still find an error in the data.
            self._permit._end(*GOOD, self._took_us)
        else:
            self._permit._established(self._took_us)

    def _claim_report(self) -> bool:
        is_first = _claim(self._reporting)
        if self._flight:
            self._update_flight()
        return is_first

    def _is_due(self, *, has_heard: bool = False) -> bool:
        """Returns whether an open stream is a success by now. One that is never read may have been dropped in a cycle."""
        waits, has_lasted = self._waits, self._has_lasted()
        if (self._keeps_probe or self._counts_break) and not has_lasted:
            return False
        if not (self._awaits_stall and waits.can_stall()):
            return True
        is_unread = not (waits.has_data or waits.is_unanswered)
        return has_lasted and (has_heard or is_unread or (self._keeps_probe and not waits.is_waiting))

    def _has_lasted(self) -> bool:
        return monotonic() - self._waits.began >= EARLY

    def _note_lasted(self) -> None:
        if not self._ending.locked():
            self._service.strikes.note_success(self._service.path, self._waits.began, is_closed=False)
        elif self._keeps_probe:
            for guard in self._live_guards():
                guard.release((SUCCESS, self._took_us, None, SERVICE, ()))

    def _live_guards(self) -> list[nesting.SharedPermit]:
        return [guard for reference in self._guards if (guard := reference())]

    def _review(self) -> bool:
        """Follows the passing of time. Returns whether the stream is still unreported."""
        if not self._ending.locked() and self._is_due():
            self._succeed()
        self._update_flight()
        return bool(self._flight) or not self._reporting.locked()

    def _update_flight(self) -> None:
        forks.check()
        with lock[0]:
            is_in_flight = self._waits.review(is_reported=self._reporting.locked())
            if is_in_flight != bool(self._flight):
                self._permit._set_resting(not is_in_flight)
                self._flight = self._service.count_in_flight(self._permit._original()) if is_in_flight else None


def _claim(once: threading.Lock) -> bool:
    forks.check()
    return once.acquire(blocking=False)


_timer, _sweep = Timer(EARLY), Sweep(REVIEW_INTERVAL)
forks.in_child(_timer.reset)
forks.in_child(_sweep.reset)
