"""The calls of one service that wait for a connection of their HTTP client's pool.

They do not wait for the service, so the agent must not take them for a hang. But a small pool would then hide a real one.
So they are in flight while the service stalls: a call has left the queue, and the service has been silent.

Event streams do not end that silence, because they can keep flowing through a hang. A download does end it. While one flows,
queued calls are not in flight, so a hang of the other calls shows only at their timeouts. A wait behind streams, or behind
another service's calls, is never taken for a hang.

A wait for a free stream of an HTTP/2 connection counts as the service's time. A queued call that has a permit from the agent,
as under `max_concurrent`, is always in flight. Every queued call holds its worker, so with a stated number of workers, the
reserve applies to a long queue.
"""

import math
from time import monotonic

STALL = 1.0  # Seconds. Well below the three after which the agent rejects calls, and above the gaps of a service that works.


class OwnQueue:
    """Threads share it without a lock."""

    __slots__ = ("_heard_at", "sent")

    def __init__(self) -> None:
        self._heard_at = -math.inf
        self.sent: set[int] = set()  # The ids of the requests that have left the queue, and wait for their response.

    def hear(self) -> None:
        """Notes a response's headers, or progress of a body. An event stream does not count: it can flow through a hang."""
        self._heard_at = monotonic()

    def is_silent(self, seconds: float = STALL) -> bool:
        """Returns whether nothing has been heard for this long, or for `STALL`."""
        return monotonic() - self._heard_at >= min(seconds, STALL)
