"""Observes how an adapter's stream ends, and defers its report while the service's streams break early."""

from __future__ import annotations

import threading
from collections.abc import Callable
from time import monotonic

from ..base import forks
from ..base.timer import Timer
from ..call.reading import Reading
from ..outcome.outcomes import is_lost_connection, of_error
from ..outcome.results import FAILURE, SERVICE, TIMEOUT, Outcome
from ..permit import Permit, Target

EARLY, SILENCE_MAX = 5.0, 2.0  # Seconds to an early break: from the headers, and from the last data.
DEFERRING_STRIKES = 2
BROKEN: Outcome = (FAILURE, "stream_broken", SERVICE)


class StreamBody(Reading):
    """The body of a successful response with a stream's media type. It is never in flight."""

    __slots__ = ("_began", "_ending", "_heard_at", "_judge_link", "_service")

    def __init__(
        self, permit: Permit, service: Target, judge_link: Callable[[int, str | None, int], None] | None = None
    ) -> None:
        self._service, self._judge_link = service, judge_link
        self._began = self._heard_at = monotonic()
        self._ending = threading.Lock()
        super().__init__(permit, permit._took_us())
        strikes = service.strikes.count(service.path)
        if strikes >= DEFERRING_STRIKES:
            permit._defer(self._took_us)
        else:
            permit._established(self._took_us)
        if strikes:
            _timer.schedule(self.end)

    def resume(self) -> None:
        self.reader = threading.get_ident()

    def pause(self) -> None:
        self.reader, self._heard_at = None, monotonic()

    __enter__ = resume

    def end(self) -> None:
        self._succeed(is_closed=False)

    def close(self) -> None:
        self._succeed(is_closed=True)

    def fail(self, error: BaseException, _outcome: Outcome | None = None) -> None:
        now = monotonic()
        if self._judge_link and (is_lost_connection(error) or of_error(error)[0] == TIMEOUT):
            # The call may have been reported as a success long ago.
            self._judge_link(FAILURE, BROKEN[1], 0)
        if now - self._began >= EARLY:
            self.end()
        elif not is_lost_connection(error):
            self.close()
        elif self._claim_end():
            if now - self._heard_at > SILENCE_MAX:
                self._permit._established(self._took_us)
            else:
                self._service.strikes.note_break(self._service.path, self._began)
                self._permit._fail(error, BROKEN, self._took_us)

    def _succeed(self, *, is_closed: bool) -> None:
        if self._claim_end():
            self._service.strikes.note_success(self._service.path, self._began, is_closed=is_closed)
            self._permit._established(self._took_us)

    def _claim_end(self) -> bool:
        """Returns True once, because the timer competes with the reader."""
        forks.check()
        return self._ending.acquire(blocking=False)


_timer = Timer(EARLY)
forks.in_child(_timer.reset)
