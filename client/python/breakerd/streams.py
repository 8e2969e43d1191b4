"""Notices when a stream is expected or established, because it may never end."""

from __future__ import annotations

import sys
import threading
import weakref
from contextlib import suppress
from typing import Any

from .outcomes import GOOD, NOT_MADE, is_stream_type
from .permit import Permit, Reading

ESTABLISHED_AFTER = 1.0  # Seconds. The status of a unary call follows its headers at once.
PROMPT_US = 5_000_000  # A generator whose first item has always come sooner is a call, not a subscription.

# By a generator's code or an iterator's type: whether it has always been prompt.
_is_prompt: weakref.WeakKeyDictionary[object, bool] = weakref.WeakKeyDictionary()


class GeneratorReading(Reading):
    """A generator may be a quiet subscription. But the silence of one that has always answered promptly is a hang."""

    __slots__ = ("_source",)

    def __init__(self, permit: Permit, source: object) -> None:
        super().__init__(permit, GOOD)
        self._source = source
        permit._watch(NOT_MADE)

    def ask(self) -> None:
        """A prompt generator keeps its permit while the reader waits for the first item."""
        super().ask()
        if self._took_us is None and _is_prompt.get(self._source):
            self._permit._unwatch()
        elif self._took_us is None:
            self._permit._set_resting(True)

    def hear(self) -> None:
        """Learns how long the first item takes."""
        if self._took_us is None:
            super().hear()
            _is_prompt[self._source] = _is_prompt.get(self._source, True) and (self._took_us or 0) < PROMPT_US


def watch_request(accept: object, permit: Permit) -> None:
    """Keeps a request whose `Accept` header asks for a stream from holding a probe while there is no response."""
    if is_stream_type(accept):
        permit._watch(NOT_MADE)


def watch_grpc_stream(call: Any, permit: Permit) -> None:
    """Reports a success if a `grpc` or `grpc.aio` call is still open a second after its response headers."""
    if hasattr(call, "__aiter__"):
        permit._watch(NOT_MADE)
        _watch_in_task(call, permit)
    elif hasattr(call, "__next__"):
        permit._watch(NOT_MADE)
        _watch_in_thread(call, permit)


def _watch_in_task(call: Any, permit: Permit) -> None:
    asyncio = sys.modules["asyncio"]

    async def watch() -> None:
        with suppress(Exception):
            await call.initial_metadata()
            took_us = permit._took_us()
            permit._unwatch()
            await asyncio.sleep(ESTABLISHED_AFTER)
            if not call.done():
                permit._established(took_us)

    task = asyncio.ensure_future(watch())
    call.add_done_callback(lambda _: task.cancel())


def _watch_in_thread(call: Any, permit: Permit) -> None:
    """The blocking API offers no callback for the headers."""
    ended = threading.Event()
    call.add_done_callback(lambda _: ended.set())

    def watch() -> None:
        with suppress(Exception):
            call.initial_metadata()
            took_us = permit._took_us()
            permit._unwatch()
            if not ended.wait(ESTABLISHED_AFTER):
                permit._established(took_us)

    # At the limit of threads, the call is reported when it ends.
    with suppress(RuntimeError):
        threading.Thread(target=watch, name="breakerd-stream", daemon=True).start()
