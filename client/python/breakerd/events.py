"""Tells listeners about rejections and changes of state.

While there is a listener, a thread polls the agent's page of shared memory, because the agent's own events do not give the
combined state of a name and its parents. Each call also records the state that it finds, because a state may last less than
the polling interval.
"""

import contextvars
import inspect
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic
from typing import Protocol

from .base import forks, mistakes
from .base.names import SERVICES_MAX
from .call import inner
from .permit import NO_PERMIT, held, set_enclosing
from .rejected import Rejected


@dataclass(frozen=True)
class StateChanged:
    """The state of a service has changed."""

    service: str
    old: str
    new: str


@dataclass(frozen=True)
class CallRejected:
    """A call to a service was rejected."""

    service: str
    error: Rejected


Event = StateChanged | CallRejected
Listener = Callable[[Event], object]


class Source(Protocol):
    """The part of `Client` that knows the states."""

    def _known_state(self, path: str) -> tuple[str, bool]: ...
    def _refresh_state(self, path: str, *, is_awaited: bool) -> None: ...
    def _is_used(self, path: str) -> bool: ...


class Events:
    """A client's listeners, and the states that they know."""

    def __init__(self, source: Source) -> None:
        self.listeners: dict[object, Listener] = {}
        self.is_polled = True  # False for a test double, which delivers each change at once.
        self._source = weakref.ref(source)
        self.reset()

    def reset(self) -> None:
        """Ends the thread, and forgets the states. The next call starts again."""
        # Reentrant, because a dropped permit's finalizer can run while it is held.
        self._lock = threading.RLock()
        self._states: dict[str, str] = {}
        self._used_at: dict[str, float] = {}
        self._changes: deque[StateChanged] = deque(maxlen=SERVICES_MAX)
        self._poller: object = None

    def listen(self, listener: Listener) -> Callable[[], None]:
        """Adds a listener, and returns the function that removes it."""
        if not callable(listener) or inspect.iscoroutinefunction(listener):
            raise TypeError(f"a listener must be a function that is not async, not {listener!r}")

        def remove() -> None:
            forks.check()
            with self._lock:
                self.listeners.pop(remove, None)
                if not self.listeners:
                    self.stop()

        with self._lock:
            self.listeners[remove] = listener
        return remove

    def stop(self) -> None:
        """Follows no service until it is used again."""
        with self._lock:
            self._poller = None
            for each in (self._states, self._used_at, self._changes):
                each.clear()

    def follow(self, path: str) -> None:
        """Notes that a service is used, and its present state."""
        source = self._source()
        if not self.listeners or source is None:
            return
        if path not in self._used_at:
            source._refresh_state(path, is_awaited=True)
        with self._lock:
            if path not in self._used_at and len(self._used_at) >= SERVICES_MAX:
                self._forget(next(iter(self._used_at)))
            self._used_at[path] = monotonic()
            if self._poller is None and self.is_polled:
                poller = self._poller = object()
                if not forks.start_thread(lambda: self._poll(poller), "breakerd-events"):
                    self._poller = None
        self.compare(path)

    def compare(self, *paths: str) -> None:
        """Notes the present state of these followed services, or of all."""
        source = self._source()
        if not self.listeners or source is None:
            return
        # Reading under the lock keeps the changes in order.
        with self._lock:
            for path in paths or tuple(self._used_at):
                new, _ = source._known_state(path)
                if new != "unknown" and path in self._used_at and (old := self._states.setdefault(path, new)) != new:
                    self._states[path] = new
                    self._changes.append(StateChanged(path, old, new))
        if self._poller is None:
            self._deliver_changes()

    def rejected(self, path: str, error: Rejected) -> None:
        """Delivers a rejection in the caller's thread. A listener's own calls cause no event, to prevent endless recursion."""
        if self.listeners and not _is_listening.get():
            self.compare(path)
            contextvars.copy_context().run(self._deliver, CallRejected(path, error))

    def _poll(self, poller: object) -> None:
        while self._poller is poller and self._source() is not None:
            began = monotonic()
            for path, used_at in self._used_at.copy().items():
                if self._poller is poller:
                    self._poll_service(path, began - used_at)
            pause = min(max((monotonic() - began) * PAUSE_FACTOR, PAUSE_MIN), PAUSE_MAX)
            self._deliver_changes()
            time.sleep(pause)
            # Under gevent, this thread is a greenlet, which survives a fork.
            forks.check()

    def _poll_service(self, path: str, idle: float) -> None:
        source = self._source()
        if source is None or (idle > IDLE_MAX and self._states.get(path, "closed") == "closed" and not source._is_used(path)):
            self._forget(path)
        else:
            source._refresh_state(path, is_awaited=False)
            self.compare(path)

    def _forget(self, path: str) -> None:
        with self._lock:
            self._used_at.pop(path, None)
            self._states.pop(path, None)

    def _deliver_changes(self) -> None:
        while not _is_listening.get():
            try:
                change = self._changes.popleft()
            except IndexError:
                return
            contextvars.copy_context().run(self._deliver, change)

    def _deliver(self, event: Event) -> None:
        _is_listening.set(True)
        # A listener's calls must not borrow the caller's permits.
        set_enclosing(NO_PERMIT)
        held.set(())
        inner.observers.set(())
        for listener in tuple(self.listeners.values()):
            try:
                listener(event)
            except Exception as error:
                mistakes.warn("listener", error, "its exception is ignored")


_is_listening = contextvars.ContextVar("breakerd_listening", default=False)

# Seconds between two polls. With many services, the pause grows so that polling takes a small share of the time.
PAUSE_MIN, PAUSE_MAX, PAUSE_FACTOR = 0.05, 1.0, 50
IDLE_MAX = 600.0  # Seconds for which a closed, unreferenced service is followed. Following keeps it in the agent.
