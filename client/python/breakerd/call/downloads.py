"""Tracks the body of an aiohttp response. The application reads it directly, so its progress is polled.

Such a body never counts as in flight.
"""

import sys
import weakref
from collections.abc import Callable
from typing import Any

from ..outcome.causes import attribute
from ..outcome.codes import type_names
from ..outcome.results import ABANDONED
from ..permit import Permit
from .reading import Flow, Reading

POLL = 0.1  # Seconds.


def is_download(kind: type) -> bool:
    """Whether the type is aiohttp's response."""
    return "aiohttp.ClientResponse" in type_names(kind)


def follow_download(response: Any, permit: Permit) -> Any:
    """Ends the call when the body has arrived, has broken off, or is closed or dropped."""
    permit._end_if_classified(response)
    Progress(response.content, permit, Reading.of_status(permit, response.status, response.headers)).follow(response)
    return response


class Progress:
    """Notices a reader that waits in vain. With a `Reading`, it also ends the call."""

    def __init__(
        self, content: Any, permit: Permit, reading: Reading | None = None, has_left: Callable[[], bool] = lambda: False
    ) -> None:
        """`has_left` returns whether the application has closed its session, which breaks the body off."""
        self._has_left = has_left
        self._content, self._permit, self._reading = content, permit, reading
        self._flow = Flow()
        self._flow.hear()
        self._received = 0
        self._is_stalled = False
        self._timer: Any = None

    def follow(self, response: Any) -> None:
        """Polls, and ends the call at the end of the body or of the response."""
        self.poll()
        weakref.finalize(response, self.end)
        self._watch_end()

    def stop(self) -> int | None:
        """Stops polling. Returns the microseconds since the last progress, if the body has stalled."""
        if self._timer is not None:
            self._timer.cancel()
        return self._flow.waited_us() if self._is_stalled and not self._content.is_eof() else None

    def end(self, timeout: BaseException | None = None) -> None:
        """Reports the state of the body. aiohttp sets a plain `ClientConnectionError` when the application closes it."""
        error, stalled_us = timeout or self._content.exception(), self.stop()
        if self._reading is None:
            return
        if error is not None and type(error) is not sys.modules["aiohttp"].ClientConnectionError and not self._has_left():
            self._reading.fail(error)
        elif stalled_us is not None:
            self._permit._end(ABANDONED, took_us=stalled_us)
        elif self._content.is_eof():
            self._reading.end()
        else:
            self._reading.close()

    def poll(self) -> None:
        """Looks at the body until it ends."""
        content, flow, loop = self._content, self._flow, sys.modules["asyncio"]._get_running_loop()
        if content.is_eof() or content.exception() or self._permit._moment is None or loop is None or self._has_left():
            self.end()
            return
        if (received := self._received_bytes()) != self._received:
            self._received, self._is_stalled = received, False
            flow.hear()
            flow.ask()
            if service := self._permit._service():
                service.own_queue.hear()
        elif self._is_awaited():
            self._is_stalled = not flow.is_flowing()
        elif not self._is_stalled:
            flow.ask()
        self._timer = loop.call_later(POLL, self.poll)

    def _watch_end(self) -> None:
        self._content.on_eof(self.end)

    def _received_bytes(self) -> int:
        return int(self._content.total_bytes)

    def _is_awaited(self) -> bool:
        return attribute(self._content, "_waiter") is not None
