"""Notices when a stream is expected or established, because it may never end."""

import functools
import sys
import threading
import weakref
from contextlib import suppress
from typing import Any

from ..base import forks
from ..outcome.causes import attribute
from ..outcome.outcomes import GOOD, NOT_MADE, of_grpc_call
from ..outcome.results import ABANDONED
from ..permit import Permit
from .reading import Reading

ESTABLISHED_AFTER = 1.0  # Seconds. The status of a unary call follows its headers at once.
PROMPT_US = 5_000_000  # Streams that always begin to respond sooner are calls, not subscriptions.
PROMPT_MIN = 10  # Known streams that must have done so in a row.
SOURCES_MAX = 16_384  # Services and methods for which that is remembered.

# By a generator's code or an iterator's type: whether it has always been prompt.
_is_prompt: weakref.WeakKeyDictionary[object, bool] = weakref.WeakKeyDictionary()


class GeneratorReading(Reading):
    """A generator may be a quiet subscription. But the silence of one that has always answered promptly is a hang."""

    __slots__ = ("_source",)

    def __init__(self, permit: Permit, source: object) -> None:
        super().__init__(permit)
        self._source = source
        permit._watch(NOT_MADE)

    def ask(self) -> None:
        """A prompt generator keeps its permit while the reader waits for the first item."""
        super().ask()
        if self._took_us is not None:
            return
        self._permit._wait()
        if _is_prompt.get(self._source):
            self._permit._unwatch()
        else:
            self._permit._set_resting(True)

    def hear(self) -> None:
        """Learns how long the first item takes."""
        super().hear()
        if self._took_us is None:
            self._took_us = self.waited_us()
            self._permit._set_resting(True)
            self._permit._watch(GOOD, self._took_us)
            _is_prompt[self._source] = _is_prompt.get(self._source, True) and self._took_us < PROMPT_US

    def finish(self) -> None:
        """The end may be the first that it hears."""
        self.pause()
        self.end()


class KnownStream:
    """A request for a stream. It holds no probe while it is quiet, and is in flight only if such streams are prompt."""

    def __init__(self, permit: Permit, method: object = None) -> None:
        service = permit._service()
        self.permit = permit
        self.took_us: int | None = None
        self._runs = {} if service is None else service.prompt_streams
        self._source = ("" if service is None else service.path, method)
        self.is_prompt = self._runs.get(self._source, 0) >= PROMPT_MIN
        permit._watch(NOT_MADE)
        permit._set_resting(not self.is_prompt)

    def respond(self) -> None:
        """Learns how long the response took to begin."""
        if self.took_us is not None:
            return
        self.took_us = self.permit._took_us() or 0
        self.permit._unwatch()
        self.permit._set_resting(True)
        if len(self._runs) >= SOURCES_MAX and self._source not in self._runs:
            self._runs.popitem()
        self._runs[self._source] = self._runs.get(self._source, 0) + 1 if self.took_us <= PROMPT_US else 0


def follow_grpc_stream(answer: Any, permit: Permit) -> Any:
    """Tracks a `grpc` or `grpc.aio` call. It is a success if it is still open a second after its response headers."""
    call = observer_of(answer)
    stream = KnownStream(permit, attribute(call, "_method") or attribute(attribute(call, "_state"), "method"))

    def end(_: object) -> None:
        outcome = of_grpc_call(call)
        if outcome == GOOD or (outcome[0] == ABANDONED and stream.took_us is not None):
            stream.respond()
            permit._end(*GOOD, stream.took_us)
        else:
            permit._end(*outcome)

    call.add_done_callback(end)
    watch_headers(call, stream)
    return answer


def watch_headers(call: Any, stream: KnownStream) -> None:
    """Notes the response of a gRPC call, and reports a success if it is still open a second later."""
    if hasattr(call, "__aiter__") or hasattr(call, "__await__"):
        _watch_in_task(call, stream)
    # A second thread would take the events of this kind of call from its reader.
    elif type(call).__name__ != "_SingleThreadedRendezvous":
        _watch_in_thread(call, stream)


def observer_of(call: Any) -> Any:
    """Returns a twin of a gRPC call. The call is cancelled when it is dropped, so no callback may refer to it."""
    kind: Any = type(call)
    if kind.__module__ not in ("grpc._channel", "grpc.aio._call", "breakerd_grpc.blocking"):
        return call
    twin = kind.__new__(_without_finalizer(kind))
    vars(twin).update(vars(call))
    return twin


@functools.cache
def _without_finalizer(kind: type) -> type:
    return type(kind.__name__, (kind,), {"__del__": lambda _: None})


def _watch_in_task(call: Any, stream: KnownStream) -> None:
    asyncio = sys.modules["asyncio"]

    async def watch() -> None:
        with suppress(Exception):
            await call.initial_metadata()
            if call.done():
                return
            stream.respond()
            await asyncio.sleep(ESTABLISHED_AFTER)
            if not call.done():
                stream.permit._established(stream.took_us)

    task = asyncio.ensure_future(watch())
    call.add_done_callback(lambda _: task.cancel())


def _watch_in_thread(call: Any, stream: KnownStream) -> None:
    """The blocking API offers no callback for the headers."""
    ended = threading.Event()
    call.add_done_callback(lambda _: ended.set())

    def watch() -> None:
        with suppress(Exception):
            call.initial_metadata()
            if call.done():
                return
            stream.respond()
            if not ended.wait(ESTABLISHED_AFTER):
                stream.permit._established(stream.took_us)

    # Without a thread, the call is reported when it ends.
    forks.start_thread(watch, "breakerd-stream")
