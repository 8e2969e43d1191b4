"""Takes a call from its stub to its permit, and then starts it."""

import copy
import math
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, ItemsView, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import grpc

from breakerd import Permit, Rejected, Service
from breakerd.base.deadlines import Deadline, DeadlineError, current_deadline
from breakerd.call.streams import observer_of
from breakerd.pool.progress import Binding

from .reports import Report, StreamReport


@dataclass(eq=False)
class Method:
    """A stub's method. Subclasses are callable."""

    plain: Any
    name: str
    kind: str  # Such as `unary_stream`.
    find_service: Callable[[str], Service | None]
    waiting: set[Invocation]  # The channel's calls that have no permit yet.

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "plain"), name)


def snapshot(args: tuple[Any, ...], options: dict[str, Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Copies the metadata among a call's arguments, because the caller may change it before the call is sent."""
    return tuple(map(_copied, args)), {name: _copied(value) for name, value in options.items()}


def _copied(value: Any) -> Any:
    if isinstance(value, grpc.aio.Metadata):
        return copy.deepcopy(value)
    return list(value) if isinstance(value, (list, ItemsView)) else value


class Invocation(ABC):
    """One call. gRPC cancels a call that is dropped, so only the application's handle keeps this after the start."""

    def __init__(self, method: Method, request: Any, timeout: float | None, send: Callable[[Any, float | None], Any]) -> None:
        self.method, self._request, self._send = method, request, send
        self.service = method.find_service(method.name)
        self.deadline = Deadline(timeout)
        self.report = Report(Permit(), self.deadline)
        self.call: Any = None  # That of gRPC, or a stand-in if nothing was sent.
        self.observer: Future[Any] = Future()  # The same call, but it does not keep that alive.
        self.is_unsent = False
        self._decided = threading.Lock()  # Taken by whichever starts or refuses the call first.
        method.waiting.add(self)

    @abstractmethod
    def _unsent(self, code: grpc.StatusCode, details: str, cause: BaseException | None) -> Any:
        """Returns a call that has ended with this status."""

    @staticmethod
    @abstractmethod
    def _upload(source: Any, report: StreamReport) -> Any:
        """Returns an iterator of the source's messages, which tells the report about each."""

    @contextmanager
    def acquiring(self) -> Iterator[None]:
        """Limits the wait for a permit, and turns a refusal into the call's status."""
        self.deadline.on_wait = self._begin_wait
        try:
            with Binding(current_deadline, self.deadline):
                yield
        except Rejected as rejected:
            self.refuse(grpc.StatusCode.UNAVAILABLE, str(rejected), rejected)
        except DeadlineError as error:
            self.refuse(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded", error)
        except BaseException:
            self.end_wait()
            raise
        finally:
            self.deadline.on_wait = None

    def accept(self, permit: Permit) -> None:
        """Takes the permit, or raises `DeadlineError` if the call has expired or was cancelled meanwhile."""
        if not self.deadline.left() or not self._decide():
            permit.cancel()
            raise DeadlineError
        method = self.method
        is_unary = method.kind == "unary_unary"
        self.report = (
            Report(permit, self.deadline) if is_unary else StreamReport(permit, self.deadline, method.name, method.kind)
        )

    def send(self) -> Any:
        """Calls gRPC, and returns what that returns."""
        report, request, timeout = self.report, self._request, self.time_remaining()
        if isinstance(report, StreamReport):
            request = self._upload(request, report) if report.is_uploading else request
        elif (limit := report.permit.call_timeout) is not None:
            timeout = min(limit, self.deadline.left())
        report.permit._enclose()
        try:
            return self._send(request, timeout)
        except BaseException as error:
            report.fail(error)
            raise
        finally:
            report.permit._leave()

    def start(self) -> None:
        """Sends a call that ends later."""
        try:
            self.call = self.send()
        except Exception as error:
            self._end_unsent(grpc.StatusCode.INTERNAL, str(error), error)
            raise
        observer = observer_of(self.call)
        self.report.follow(observer)
        self.observer.set_result(observer)

    def refuse(self, code: grpc.StatusCode, details: str, cause: BaseException | None) -> bool:
        """Ends the call, or returns False if it no longer waits."""
        if not self._decide():
            return False
        self.deadline.cancel()
        self._end_unsent(code, details, cause)
        return True

    def end_wait(self) -> bool:
        """Cancels the call, or returns False if it no longer waits."""
        return self.refuse(grpc.StatusCode.CANCELLED, "Locally cancelled by application!", None)

    def time_remaining(self) -> float | None:
        left = self.deadline.left()
        return None if left == math.inf else left

    def settle(self) -> None:
        """Reports a call that has ended before its caller continues. gRPC's callback may come later."""
        if not self.is_unsent and self.call.done():
            self.report.end(self.call)

    def _decide(self) -> bool:
        self.method.waiting.discard(self)
        return self._decided.acquire(blocking=False)

    def _end_unsent(self, code: grpc.StatusCode, details: str, cause: BaseException | None) -> None:
        self.call, self.is_unsent = self._unsent(code, details, cause), True
        self.observer.set_result(self.call)

    def _begin_wait(self) -> None:
        """The caller may reuse its message, because gRPC would have serialized it by now."""
        if self.method.kind.startswith("unary"):
            with suppress(Exception):
                self._request = copy.deepcopy(self._request)


class Handle:
    """The application's side of a call: the methods that are alike in both APIs."""

    def __init__(self, invocation: Invocation) -> None:
        self._invocation = invocation
        self._method = invocation.method.name

    @property
    def _is_unsent(self) -> bool:
        return self._invocation.is_unsent

    def __repr__(self) -> str:
        return repr(self._invocation.call or f"a call of {self._method} that waits for its permit")

    __str__ = __repr__

    def cancel(self) -> bool:
        invocation = self._invocation
        if invocation.end_wait():
            return True
        invocation.observer.result()
        is_cancelled: bool = invocation.call.cancel()
        invocation.settle()
        return is_cancelled

    def cancelled(self) -> bool:
        return self.done() and bool(self._invocation.call.cancelled())

    def done(self) -> bool:
        return self._invocation.observer.done() and bool(self._invocation.call.done())

    def time_remaining(self) -> Any:
        return self._invocation.time_remaining()

    def _when_done(self, callback: Callable[[Any], object]) -> None:
        def finish(_: object) -> None:
            self._invocation.settle()
            callback(self)

        observer = self._invocation.observer
        if observer.done():
            observer.result().add_done_callback(finish)
        else:
            observer.add_done_callback(lambda _: self._when_done(callback))
