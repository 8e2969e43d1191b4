"""Turns the end of a call into its outcome."""

import inspect
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from time import monotonic
from typing import Any

import grpc

from breakerd import Permit
from breakerd.base.deadlines import Deadline
from breakerd.call.streams import KnownStream, watch_headers
from breakerd.outcome.outcomes import GOOD, NOT_MADE, TIMED_OUT, of_error, of_grpc
from breakerd.outcome.results import ABANDONED, SERVICE, Outcome

SEND_MAX = 1.0  # Seconds. Flow control does not explain a slower send.
# Only these details tell a caller's cancellation from a server's.
OWN_CANCELLATIONS = ("Locally cancelled by application!", "Cancelled upon garbage collection!", "Channel closed!")


class Report:
    """Reports a unary call once, from the caller's thread or from gRPC's."""

    def __init__(self, permit: Permit, deadline: Deadline) -> None:
        self.permit = permit
        self.is_uploading = False  # Whether the caller may send more messages.
        self._deadline = deadline
        self._lock = threading.RLock()
        self._is_receiving = False
        self._sending_since: float | None = None

    def follow(self, call: Any) -> None:
        """Reports the call when it ends, even if nobody reads it."""
        call.add_done_callback(self.end)

    def end(self, call: Any) -> None:
        """Reports a call that has its status."""
        if getattr(call, "_is_unsent", False):
            self.permit.cancel()
        if self.permit._moment is None:
            # Another thread may still be reporting.
            with self._lock:
                return
        try:
            code, details = _resolved(call.code()).value[0], _resolved(call.details())
        except Exception as error:
            # An interceptor of the channel has raised it.
            self.fail(error)
            return
        with self._lock:
            self._report(of_grpc(code, f'details = "{details}"'), details)

    def fail(self, error: BaseException) -> None:
        """Reports a call that has raised an exception."""
        with self._lock:
            if type(error) in (TypeError, ValueError, grpc.aio.UsageError):
                self.permit._fail(error, NOT_MADE, is_callers=True)
            else:
                self.permit._fail(error, self._after_wait(of_error(error)))

    @contextmanager
    def receiving(self) -> Iterator[None]:
        """Marks the caller as waiting for the service. That lasts after an error, which is reported later."""
        self._is_receiving = self._is_receiving or bool(self._deadline.left())
        yield
        self._is_receiving = False

    def set_sending(self, is_sending: bool) -> None:
        """Notes whether a message is being sent."""
        if self._deadline.left():
            self._sending_since = monotonic() if is_sending else None

    def _report(self, outcome: Outcome, _details: str) -> None:
        self.permit._end(*self._after_wait(outcome))

    def _after_wait(self, outcome: Outcome) -> Outcome:
        """A deadline that was partly spent on waiting does not show that the service is slow."""
        is_cut_short = outcome == TIMED_OUT and self.permit._follows_wait() and not self._deadline.left()
        return (ABANDONED, None, SERVICE) if is_cut_short else outcome


class StreamReport(Report, KnownStream):
    """Reports a streaming call. Whether its caller waits tells a hang from the caller's own act."""

    def __init__(self, permit: Permit, deadline: Deadline, method: str, kind: str) -> None:
        Report.__init__(self, permit, deadline)
        KnownStream.__init__(self, permit, method)
        self.is_uploading = kind.startswith("stream")
        self._has_one_reply = kind.endswith("unary")
        self._has_reader = self._has_message = False
        self._began = monotonic()

    def follow(self, call: Any) -> None:
        super().follow(call)
        watch_headers(call, self)

    @contextmanager
    def receiving(self) -> Iterator[None]:
        self._has_reader = True
        try:
            with super().receiving():
                yield
            self._has_message = True
            self.respond()
        finally:
            self._has_reader = False

    def respond(self) -> None:
        """At the deadline, gRPC delivers empty headers before the status."""
        if self.took_us is None and self._deadline.left():
            with self._lock:
                KnownStream.respond(self)

    def _report(self, outcome: Outcome, details: str) -> None:
        is_cancelled = outcome[0] == ABANDONED
        is_callers_act = (is_cancelled or (outcome == TIMED_OUT and not self._deadline.left())) and not self._is_waiting()
        # gRPC also delivers empty headers before a server's status, so only a message shows that it had responded.
        is_servers_act = is_cancelled and details not in OWN_CANCELLATIONS
        if is_servers_act and self._has_reader:
            # The reader may have just got one, and reports the call when its read returns.
            return
        has_responded = self._has_message if is_servers_act else self.took_us is not None
        # A caller that stops reading a response has been served.
        if outcome == GOOD or (has_responded and (is_cancelled or is_callers_act)):
            self.respond()
            self.permit._end(*GOOD, self.took_us)
        else:
            super()._report(NOT_MADE if self.is_uploading and is_callers_act else outcome, details)

    def _is_waiting(self) -> bool:
        since = self._sending_since
        is_stalled = since is not None and monotonic() - since > min(since - self._began, SEND_MAX)
        return is_stalled or (not self.is_uploading if self._has_one_reply else self._is_receiving)


def _resolved(value: Any) -> Any:
    """Returns a property of a call that has ended. In `grpc.aio`, that is a coroutine which need not wait."""
    if inspect.iscoroutine(value):
        with closing(value):
            try:
                value.send(None)
            except StopIteration as done:
                return done.value
    return value
