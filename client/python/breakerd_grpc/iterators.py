"""Follows a stream for which an interceptor, such as OpenTelemetry's, returns a bare iterator instead of gRPC's call."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import Any

import grpc

from breakerd.outcome.outcomes import grpc_code


class IteratedCall:
    """Learns a call's progress from its reader. The first message stands for the headers."""

    def __init__(self, responses: Iterator[Any]) -> None:
        self.responses = responses
        self._is_unsent = True  # A generator makes its call when it is first read.
        self._response: Future[None] = Future()
        self._status: Future[tuple[grpc.StatusCode, str]] = Future()

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "responses"), name)

    def __next__(self) -> Any:
        self._is_unsent = False
        try:
            return next(self.responses)
        except StopIteration:
            self._end(grpc.StatusCode.OK)
            raise
        except Exception as error:
            self._fail(error)
            raise
        finally:
            self._respond()

    def drop(self) -> None:
        """Releases the iterator, so that gRPC cancels its call."""
        self.responses = iter(())
        self._end(grpc.StatusCode.CANCELLED)
        self._respond()

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        self._status.add_done_callback(lambda _: callback(self))

    def done(self) -> bool:
        return self._status.done()

    def cancelled(self) -> bool:
        return self.done() and not self._status.exception() and self.code() == grpc.StatusCode.CANCELLED

    def initial_metadata(self) -> None:
        self._response.result()

    def code(self) -> grpc.StatusCode:
        return self._status.result()[0]

    def details(self) -> str:
        return self._status.result()[1]

    def _respond(self) -> None:
        if not self._response.done():
            with suppress(InvalidStateError):
                self._response.set_result(None)

    def _fail(self, error: Any) -> None:
        if grpc_code(error) is not None:
            self._end(error.code(), error.details())
        else:
            with suppress(InvalidStateError):
                self._status.set_exception(error)

    def _end(self, code: grpc.StatusCode, details: str = "") -> None:
        with suppress(InvalidStateError):
            self._status.set_result((code, details))
