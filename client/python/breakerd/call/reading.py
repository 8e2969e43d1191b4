"""Tracks an answer that arrives in pieces."""

import threading
from collections.abc import Iterable, Iterator
from time import monotonic_ns

from ..outcome.outcomes import GOOD, is_interruption, is_stream, of_status
from ..outcome.results import Outcome
from ..permit import Permit, microseconds_since

STALL_MIN_US = 250_000  # No shorter wait between two pieces is a stall.


class Flow:
    """Tells a transfer that makes progress from one that has stalled."""

    __slots__ = ("_asked", "_patience_us")

    def __init__(self) -> None:
        self._asked = monotonic_ns()
        self._patience_us = 0

    def ask(self) -> None:
        """The caller begins to wait for the service."""
        self._asked = monotonic_ns()

    def hear(self) -> None:
        """A piece has been transferred."""
        # The wait for the first piece says nothing about the pace of the others.
        self._patience_us = max(self._patience_us, 2 * self.waited_us()) if self._patience_us else STALL_MIN_US

    def waited_us(self) -> int:
        """Returns the duration of the present wait."""
        return microseconds_since(self._asked)

    def is_flowing(self) -> bool:
        """Whether pieces have been transferred, and the present wait is usual for them."""
        return self.waited_us() < self._patience_us


class Reading(Flow):
    """A call with a streamed answer. Its latency is the time to the first piece, because readers may be slow.

    As a context manager it guards one read, during which the call is in flight.
    """

    __slots__ = ("_permit", "_took_us", "reader")

    def __init__(self, permit: Permit, took_us: int | None = None) -> None:
        super().__init__()
        self._permit = permit
        self._took_us = took_us
        self.reader: int | None = None  # The thread that is inside a read.
        permit._set_resting(True)

    @classmethod
    def of_status(cls, permit: Permit, status: int, headers: object) -> Reading:
        """Tracks the body of an HTTP response. An error status or a stream is reported at once."""
        if of_status(status) != GOOD or not is_stream(status, headers):
            return cls.of_body(permit, status, headers)
        reading = cls(permit, permit._took_us())
        permit._established(reading._took_us)
        return reading

    @classmethod
    def of_body(cls, permit: Permit, status: int, headers: object) -> Reading:
        """Like `of_status`, for a response that is no stream."""
        reading = cls(permit, permit._took_us())
        if of_status(status) is GOOD:
            permit._watch(GOOD, reading._took_us)
        else:
            permit.answered(status, headers)
        return reading

    def all_of[T](self, pieces: Iterable[T]) -> Iterator[T]:
        """Yields the pieces, then ends the call."""
        self.resume()
        try:
            for piece in pieces:
                self.pause()
                yield piece
                self.resume()
        except BaseException as error:
            self.fail(error)
            raise
        self.finish()

    def resume(self) -> None:
        """The reader waits for the next piece."""
        if self._permit._moment is not None:
            self._permit._set_resting(False)
        self.reader = threading.get_ident()
        self.ask()

    def pause(self) -> None:
        """The reader has got a piece, and takes its own time."""
        self.reader = None
        self.hear()
        self._permit._set_resting(True)
        if service := self._permit._service():
            service.own_queue.hear()

    def finish(self) -> None:
        """The reader has got the end of the answer. Like `pause` and `end`, but the call does not rest in between."""
        self.reader = None
        if service := self._permit._service():
            service.own_queue.hear()
        self.end()

    __enter__ = resume

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self.pause() if error is None else self.fail(error)

    def __del__(self) -> None:
        # An answer that arrived counts even if it was not read to the end.
        if self._took_us is not None and self._permit._moment is not None:
            self.close()

    def close(self) -> None:
        """The reader stops, perhaps before the end of the answer."""
        self.end()

    def end(self) -> None:
        """Ends the call when the answer is fully read or the reader stops."""
        self._permit._end(*GOOD, self._took_us)

    def fail(self, error: BaseException, outcome: Outcome | None = None) -> None:
        """Ends the call with the error that interrupted reading. A reader may leave while the answer is arriving."""
        has_left = isinstance(error, GeneratorExit) or (is_interruption(error) and self.is_flowing())
        if outcome == GOOD or (outcome is None and has_left):
            self.end()
        else:
            self._permit._fail(error, outcome, self.waited_us())
