"""An adapter's request with the option `repeatable`, whose second attempt takes another connection."""

import functools
import math
from collections.abc import Callable
from time import monotonic
from typing import Any, cast

from ..client import Client
from ..outcome.outcomes import is_stream_type
from ..outcome.results import TIMEOUT
from ..permit import Permit
from ..repeat.contender import Contender
from ..repeat.race import race
from ..repeat.repetition import Place, Repetition
from ..service import Service
from .balancing import Detour, Trail
from .weighing import Weighing

# Sends one attempt. The first leaves its trail, and the second takes a detour.
Send = Callable[[Permit, Trail | None, Detour | None], Any]


class RepeatableRequest:
    """`permit` is the first attempt's, and has a service. `timeout` is the caller's own for reading."""

    def __init__(
        self, client: Client, permit: Permit, send: Send, has_room: Callable[[Trail, Detour], bool], timeout: object
    ) -> None:
        self._client, self._permit, self._send, self._has_room = client, permit, send, has_room
        self._service, self._trail = cast(Service, permit._service()), Trail()
        self._deadline = monotonic() + timeout if isinstance(timeout, int | float) else math.inf

    def send(self) -> Any:
        """Returns the response."""
        call = self._begin()
        call.first.run()
        return call.finish()

    async def send_async(self, headers: Any) -> Any:
        """Like `send`, and also repeats a late request, unless its headers ask for a stream."""
        call = self._begin()
        if is_stream_type(headers.get("accept")):
            call.late_after = math.inf
        return await race(call)

    def _begin(self) -> Repetition:
        call = Repetition(self._client, self._service.path, self._elsewhere)
        call.deadline = self._deadline
        call.begin(self._permit, lambda permit: self._send(permit, self._trail, None))
        return call

    def _elsewhere(self, first: Contender) -> Place | None:
        if first.calls.outcome == TIMEOUT and first.seconds + TIMER_SLACK < (first.permit.call_timeout or math.inf):
            # One of the caller's own timeouts has expired.
            return None
        trail, others = self._trail, None
        if len(trail.addresses) > 1:
            others = Weighing(self._client, self._service.path, trail.addresses).alternatives(trail.tried)
            if not others:
                return None
        detour = Detour(trail.link, others, self._deadline)
        return (self._service, functools.partial(self._send_second, detour)) if self._has_room(trail, detour) else None

    def _send_second(self, detour: Detour, permit: Permit) -> Any:
        return self._send(permit, None, detour)


TIMER_SLACK = 0.002  # Seconds by which the policy's timeout may expire early.
