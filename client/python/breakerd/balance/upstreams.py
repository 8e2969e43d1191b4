"""What the balancing adapters of one client share about each host name."""

import threading
from time import monotonic

from ..base.hosts import host_name
from ..call.attempt_scope import OVERTAKEN
from ..call.reading import STALL_MIN_US
from ..outcome.results import ABANDONED, CANCELLED, FAILURE, POOL_TIMEOUT, THROTTLED, TIMEOUT


class Upstream:
    """One host name and port. It has no lock, because a finalizer can end a call at any time."""

    def __init__(self, host: str, port: int) -> None:
        self.name = host_name("", host, port)
        self.opened_at = self._refilled_at = monotonic()
        self.family: int | None = None  # The address family that has connected.
        self.addresses: tuple[str, ...] = ()  # Those of that family in the latest answer.
        self.connect_time = 0.0  # The seconds that the latest connection took to open.
        self.next_opening = 0.0  # No further HTTP/2 connection is opened before this.
        self.calls_since_test = 0
        self._tokens, self._spares = TOKENS_MAX, 0
        self._slowest_us = 0.0  # Of the recent successes.
        self._bad_share = 0.0  # Of the calls that follow a success on their connection.

    def is_bad(self, outcome: int, kind: str | None, took_us: int) -> bool:
        """Returns whether a call speaks against its connection."""
        if outcome == ABANDONED:
            return self.is_hang(took_us)
        return kind == OVERTAKEN if outcome == CANCELLED else outcome in (FAILURE, THROTTLED, TIMEOUT) and kind != POOL_TIMEOUT

    def is_hang(self, took_us: int) -> bool:
        """Returns whether an abandoned call ran far beyond the baseline. A task's deadline looks like any cancellation."""
        return took_us >= (max(2 * self._slowest_us, HANG_MIN_US) if self._slowest_us else STALL_MIN_US)

    def note_success(self, took_us: int) -> None:
        """Updates the baseline."""
        self._slowest_us = max(took_us, self._slowest_us * DECAY)

    def note_call(self, run: int | None, *, is_bad: bool) -> None:
        """Learns from a call that follows `run` bad ones on its connection. That is None for a connection's first call."""
        if run == 0:
            self._bad_share += (is_bad - self._bad_share) * SHARE_WEIGHT
        elif run is None and not is_bad:
            self._spares = SPARES_MAX

    def spend_token(self) -> bool:
        """Returns whether one more connection may be retired now."""
        now = monotonic()
        tokens = min(self._tokens + (now - self._refilled_at) * TOKENS_PER_SECOND, TOKENS_MAX)
        self._tokens, self._refilled_at = tokens - (tokens >= 1), now
        return tokens >= 1

    def spend_spare(self, run: int) -> bool:
        """Returns whether a connection may be retired without a token, because a new one would probably do better."""
        is_granted = self._spares > 0 and self._bad_share**run < CHANCE_MAX
        self._spares -= is_granted
        return is_granted


class Upstreams:
    """The names to which connections were opened recently."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._by_name: dict[tuple[str, int], Upstream] = {}

    def known(self, host: str, port: int) -> Upstream | None:
        """Returns the upstream of a name, if it has one."""
        return self._by_name.get((host, port))

    def opening(self, host: str, port: int) -> Upstream:
        """Returns the upstream of a new connection, and forgets idle ones."""
        with self._lock:
            known = self._by_name
            upstream = known[host, port] = known.pop((host, port), Upstream(host, port))
            now = upstream.opened_at = monotonic()
            while len(known) > UPSTREAMS_MAX or now - next(iter(known.values())).opened_at > IDLE_MAX:
                del known[next(iter(known))]
            return upstream


TOKENS_MAX, TOKENS_PER_SECOND = 10.0, 3.0  # Replaces a default pool at once, but adds few handshakes to an outage.
SPARES_MAX = 5  # So many new connections in a row may fail before the fault counts as that of all pods.
CHANCE_MAX = 0.001  # A run of bad calls that is less likely than this is no accident.
SHARE_WEIGHT = 0.01  # The share covers about a hundred calls.
DECAY = 0.9  # A slow success is forgotten after some dozens of quick ones.
HANG_MIN_US = 50_000  # A busy event loop explains a shorter wait.
IDLE_MAX = 120.0  # Seconds. A name that is in use gets a new connection sooner.
UPSTREAMS_MAX = 1_024  # Ten times the connections of a default httpx client.
