"""What the balancing adapters of one client share about each host name."""

from __future__ import annotations

import threading
from time import monotonic

from .reading import STALL_MIN_US


class Upstream:
    """One host name and port. It has no lock, because a finalizer can end a call at any time."""

    def __init__(self) -> None:
        self.opened_at = self._refilled_at = monotonic()
        self.family: int | None = None  # The address family that has connected.
        self.addresses: tuple[str, ...] = ()  # Those of that family in the latest answer.
        self._tokens = TOKENS_MAX
        self._slowest_us = 0.0  # Of the recent successes.

    def spend_token(self) -> bool:
        """Returns whether one more connection may be retired now."""
        now = monotonic()
        tokens = min(self._tokens + (now - self._refilled_at) * TOKENS_PER_SECOND, TOKENS_MAX)
        self._tokens, self._refilled_at = tokens - (tokens >= 1), now
        return tokens >= 1

    def note_success(self, took_us: int) -> None:
        """Updates the baseline."""
        self._slowest_us = max(took_us, self._slowest_us * DECAY)

    def is_hang(self, took_us: int) -> bool:
        """Returns whether an abandoned call ran far beyond the baseline. A task's deadline looks like any cancellation."""
        return took_us >= (max(2 * self._slowest_us, HANG_MIN_US) if self._slowest_us else STALL_MIN_US)


class Upstreams:
    """The names to which connections were opened recently."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._by_name: dict[tuple[str, int], Upstream] = {}

    def opening(self, host: str, port: int) -> Upstream:
        """Returns the upstream of a new connection, and forgets idle ones."""
        with self._lock:
            known = self._by_name
            upstream = known[host, port] = known.pop((host, port), Upstream())
            now = upstream.opened_at = monotonic()
            while len(known) > UPSTREAMS_MAX or now - next(iter(known.values())).opened_at > IDLE_MAX:
                del known[next(iter(known))]
            return upstream


TOKENS_MAX, TOKENS_PER_SECOND = 10.0, 3.0  # Replaces a default pool at once, but adds few handshakes to an outage.
DECAY = 0.9  # A slow success is forgotten after some dozens of quick ones.
HANG_MIN_US = 50_000  # A busy event loop explains a shorter wait.
IDLE_MAX = 120.0  # Seconds. A name that is in use gets a new connection sooner.
UPSTREAMS_MAX = 1_024  # Ten times the connections of a default httpx client.
