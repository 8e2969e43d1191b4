"""The breakers that decide calls while no agent answers."""

import functools
import math
import threading
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic

from .base.names import SERVICES_MAX
from .outcome.results import ABANDONED, CANCELLED, IGNORED, POOL_TIMEOUT, SUCCESS, THROTTLED
from .permit import Call
from .rejected import Rejected


@dataclass(frozen=True)
class LocalBreaker:
    """The settings of the in-process breaker, which decides calls while no agent answers.

    A service's breaker opens after `failures` failures or timeouts in a row, and allows a probe after `wait` seconds.
    """

    failures: int = 5
    wait: float = 5.0

    def __post_init__(self) -> None:
        if not (self.failures >= 1 and 0 < self.wait < math.inf):
            raise ValueError(f"failures must be at least 1, and the wait above 0 and finite: {self}")


class LocalBreakers:
    """A client's local breakers, by service."""

    def __init__(self, settings: LocalBreaker) -> None:
        self.is_deciding = False
        self._settings = settings
        self._breakers: OrderedDict[str, _Breaker] = OrderedDict()
        self._were_open: set[str] = set()  # The services that the agent last reported as open or half-open.
        # Reentrant, because a dropped permit's finalizer can run while it is held.
        self._lock = threading.RLock()

    def admit(self, path: str) -> tuple[Callable[[Call], None], bool]:
        """Returns the function that takes the call's outcome, and whether the call is a probe. Raises `Rejected`."""
        with self._lock:
            self.is_deciding, now = True, monotonic()
            breaker = self._breakers[path] = self._breakers.get(path) or _Breaker(self._settings, path in self._were_open)
            self._breakers.move_to_end(path)
            if len(self._breakers) > SERVICES_MAX:
                self._breakers.popitem(last=False)
            if not breaker.admits(now):
                cause = "as the agent's was" if breaker.is_inherited else f"after {self._settings.failures} failures in a row"
                reason = f"the local breaker is open {cause}, and no agent answers"
                raise Rejected(path, "open", reason, "own", breaker.until - now, code="local_breaker")
            admitting = [breaker]
            # A parent's guard hands its probe over to the guard of an instance.
            while path := path.rpartition("/")[0]:
                parent = self._breakers.get(path)
                if parent and parent.state_at(now) == "half_open" and parent.admits(now):
                    admitting.append(parent)
            record = functools.partial(self._record, [(each, each.generation) for each in admitting])
            return record, admitting[-1].state != "closed"

    def state(self, path: str) -> str:
        """Returns the state of a service's breaker."""
        if breaker := self._breakers.get(path):
            return breaker.state_at(monotonic())
        return "half_open" if path in self._were_open else "closed"

    def note_agent_state(self, path: str, state: str) -> None:
        """Records the agent's state. If the last one was open or half-open, the local breaker starts half-open."""
        if state not in ("open", "half_open"):
            self._were_open.discard(path)
        elif path not in self._were_open:
            if len(self._were_open) >= SERVICES_MAX:
                self._were_open.pop()
            self._were_open.add(path)

    def discard(self) -> None:
        """Forgets all breakers, because the agent has answered."""
        if self.is_deciding:
            with self._lock:
                self.is_deciding, self._breakers = False, OrderedDict()

    def _record(self, admitting: list[tuple[_Breaker, int]], call: Call) -> None:
        with self._lock:
            for breaker, generation in admitting:
                if breaker.generation == generation:
                    breaker.record(monotonic(), call[0], call[1] or 0, call[2])


class _Breaker:
    def __init__(self, settings: LocalBreaker, is_inherited: bool) -> None:
        self.is_inherited = is_inherited  # Whether it continues an outage that the agent has found.
        self._settings = settings
        self._hang_us = HANG_MIN_US
        self._answered_at = -math.inf
        self.generation = 0
        self.state = "half_open" if is_inherited else "closed"
        self.until = 0.0  # When the next probe is due.
        self._failures = 0
        self._probes = 0
        self._probes_max = 1
        self._rejections = 0  # Since the latest probe began.

    def state_at(self, now: float) -> str:
        return "half_open" if self.state == "open" and now >= self.until else self.state

    def admits(self, now: float) -> bool:
        if self.state == "closed":
            return True
        if now >= self.until:
            if self.state == "open":
                self._enter("half_open", now)
            self._probes = 0
        if self.state == "open" or self._probes >= self._probes_max:
            self._rejections += 1
            return False
        self._probes += 1
        self._rejections = 0
        self.until = now + self._settings.wait
        return True

    def record(self, now: float, outcome: int, took_us: int, kind: str | None = None) -> None:
        if kind == POOL_TIMEOUT and self._answered_at > now - took_us / 1e6:
            outcome = CANCELLED
        if outcome in (SUCCESS, IGNORED):
            self._failures, self._answered_at = 0, now
            self._hang_us = min(max(2 * took_us, HANG_MIN_US), HANG_MAX_US)
            if self.state != "closed":
                self._enter("closed", now)
        elif outcome == CANCELLED or (outcome == ABANDONED and not self._is_hang(now, took_us)):
            self._probes = max(self._probes - 1, 0)
            if self._rejections:
                # The probe may have needed the rejected calls, as a fan-out does.
                self._probes_max = min(2 * self._probes_max, PROBES_MAX)
                self._rejections = 0
        else:
            if outcome != THROTTLED:
                self._failures += 1
            if self.state != "closed" or self._failures >= self._settings.failures:
                self._enter("open", now)

    def _is_hang(self, now: float, took_us: int) -> bool:
        return took_us >= self._hang_us and self._answered_at <= now - took_us / 1e6

    def _enter(self, state: str, now: float) -> None:
        # `state_at` takes no lock, so an open breaker must never have the time of another state.
        if state == "open":
            self.until = now + self._settings.wait
        self.state = state
        self.is_inherited &= state != "closed"
        self.generation += 1
        self._failures = self._probes = self._rejections = 0
        self._probes_max = 1


# An abandoned call is a timeout after twice the latest latency, within these bounds. Chosen by feel.
HANG_MIN_US, HANG_MAX_US = 90_000, 1_000_000
PROBES_MAX = 1_024  # The widest fan-out that recovers.
