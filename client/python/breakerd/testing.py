"""A test double for applications: breakers that a test controls, without an agent."""

import functools
import json
import threading
from collections import defaultdict
from dataclasses import dataclass, field
from time import monotonic_ns
from typing import NamedTuple

from .base.names import checked
from .call.attempt import Attempt
from .call.honouring import honoured_permit
from .choose.weights import Standing, Weights
from .client import Client
from .fallback import Rule
from .outcome.outcomes import is_ignored_status
from .outcome.results import CANCELLED, FAILURE, RESULTS, SUCCESS, TIMEOUT
from .permit import Call, Permit, covers
from .pool import sizes
from .pool.accounts import Accounts
from .rejected import Rejected
from .service import Service
from .wait.waiting import checked_wait


class Outcome(NamedTuple):
    """The reported outcome of a call."""

    result: str  # One of RESULTS.
    kind: str | None  # Names an error, such as `connect` or `http_503`.


@dataclass
class _Breaker:
    is_open: bool = False
    threshold: int | None = None
    failures: int = 0
    rejections: int = 0
    outcomes: list[Outcome] = field(default_factory=list)


class FakeClient(Client):
    """A client without an agent. Its breakers are all closed at first, and every change applies to the very next call.

    Each method raises `ValueError` for a name that the agent would refuse. The client accepts `wait`, but no call waits.
    """

    _raises_mistakes = True

    def __init__(self, *, wait: float | None = None) -> None:
        super().__init__(wait=wait)
        self._accounts = Accounts(None, has_local_breaker=False)
        self._events.is_polled = False
        self._breakers: defaultdict[str, _Breaker] = defaultdict(_Breaker)
        # Reentrant, because a dropped permit's finalizer can run while it is held.
        self._breakers_lock = threading.RLock()

    def __reduce__(self) -> tuple[object, ...]:
        return FakeClient, ()

    def service(self, path: str, *, wait: float | None = None, pool: int | None = None) -> Service:
        """Returns the service with this name."""
        if wait is not None:
            checked_wait(wait)
        if pool is not None:
            sizes.checked("pool", pool)
        return super().service(checked(path), wait=0)

    def open_breaker(self, service: str) -> None:
        """Rejects the calls to a service and its endpoints as a trip does, with a `retry_after` of 30 seconds."""
        self._breakers[checked(service)].is_open = True
        self._events.compare()

    def close_breaker(self, service: str) -> None:
        """Allows the calls to a service again."""
        self._breakers[checked(service)].is_open, self._breakers[checked(service)].failures = False, 0
        self._events.compare()

    def open_after(self, service: str, failures: int) -> None:
        """Opens a service's breaker after this many failures or timeouts in a row."""
        self._breakers[checked(service)].threshold = failures

    def cache_responses(
        self, service: str, max_age: float, *, max_entries: int | None = None, max_bytes: int | None = None
    ) -> None:
        """Sets a service's fallback strategy to `cached_response`. `max_age` is in seconds."""
        self._rule(checked(service)).update("cached_response", max_age * 1e3, max_entries, max_bytes)

    def default_value(self, service: str, value: object) -> None:
        """Sets a service's fallback strategy to `default_value`, with a value that can be encoded as JSON."""
        self._rule(checked(service)).update("default_value", json.dumps(value))

    def outcomes(self, service: str) -> list[Outcome]:
        """Returns the outcomes of the calls to a service, in order."""
        return list(self._breakers[checked(service)].outcomes)

    def rejections(self, service: str) -> int:
        """Returns how many calls to a service were rejected."""
        return self._breakers[checked(service)].rejections

    def _ask(self, service: Service, _pick: int, attempt: Attempt | None) -> Permit:
        """Decides a call, as the agent would."""
        with self._breakers_lock:
            called = self._breakers[service.path]
            for name, breaker in list(self._breakers.items()):
                if breaker.is_open and covers(name, service.path):
                    called.rejections += 1
                    self._count(rejected=attempt is None)
                    raise Rejected(name, "open", "opened by the test", "own", 30.0, code="test")
        self._count(granted=1)
        return Permit(functools.partial(self._record, called), monotonic_ns(), target=service)

    def _weights(self, path: str, _offered: int) -> tuple[Weights, None]:
        """A chosen call is recorded under its service, unless the test controls the breaker of its instance."""
        standings = {
            name.removeprefix(f"{path}/"): Standing(0.0 if breaker.is_open else 1.0, is_guarded=True)
            for name, breaker in self._breakers.copy().items()
            if name.startswith(f"{path}/") and (breaker.is_open or breaker.threshold)
        }
        return Weights(standings, is_local=True), None

    def _honour(self, service: Service) -> Permit:
        is_open = self._known_state(service.path)[0] == "open"
        return honoured_permit(self, service) if is_open else service._acquire_alone()

    def _report_without_permit(self, path: str, call: Call) -> None:
        self._record(self._breakers[path], call)

    def _rule(self, path: str, **_: bool) -> Rule:
        return self._rules.setdefault(path, Rule())

    def _refresh_state(self, path: str, **_: bool) -> None:
        """There is no agent to ask."""

    def _known_state(self, path: str) -> tuple[str, bool]:
        is_open = any(breaker.is_open and covers(name, path) for name, breaker in self._breakers.copy().items())
        return "open" if is_open else "closed", not is_open

    def _record(self, breaker: _Breaker, call: Call) -> None:
        result, _, kind, _, _ = call
        with self._breakers_lock:
            if result == SUCCESS:
                breaker.failures = 0
            elif result in (FAILURE, TIMEOUT):
                breaker.failures += 1
                breaker.is_open |= breaker.failures == breaker.threshold
            if result != CANCELLED:
                breaker.outcomes.append(Outcome(RESULTS[result], None if is_ignored_status(result, kind) else kind))
        self._events.compare()
