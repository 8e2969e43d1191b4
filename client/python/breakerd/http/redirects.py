"""Makes one call of the redirects that a client follows within a service.

An adapter gets each request of such a chain by itself, and is not told whether the caller follows. So the outcome of a
redirect waits: the next request of the chain takes its permit over, or the client shows that it returns the redirect.
"""

import functools
import weakref
from contextvars import ContextVar
from typing import Any

from ..base.timer import timer
from ..call.reading import Reading
from ..permit import UNUSED, Permit


class Redirect(Reading):
    """The body of a redirect. The call is a success only if no request to the same service follows."""

    __slots__ = ("__weakref__", "_chain", "_is_read", "_pending", "location")

    def __init__(self, permit: Permit, took_us: int | None = None) -> None:
        super().__init__(permit, took_us)
        self._chain: object = None
        self._is_read = False
        self._pending: list[Any] = []  # Holds the response until one thread has removed it.

    def wait(self, response: Any, chain: object, unfollowed: str | None) -> None:
        """The requests of a chain share the object `chain`. The client sets the attribute `unfollowed` if it stops here."""
        kind: type = type(response)
        self._chain, self._pending = chain, [response]
        response._breakerd_redirect = self
        response.__class__ = _watched_class(kind, unfollowed)
        _latest.set(weakref.ref(self))
        # The client may also raise an error instead.
        timer.schedule(self.stop)

    def wait_for(self, location: object, chain: object) -> None:
        """Like `wait`, for an adapter that recognizes the next request by its `location`, and calls `stop` by itself."""
        self._chain, self._pending, self.location = chain, [None], location
        _latest.set(weakref.ref(self))

    def stop(self) -> None:
        """Lets the redirect be the call's answer."""
        if self._stop_waiting() and self._is_read:
            self.end()

    def end(self) -> None:
        """Ends the call, unless the client may still follow the redirect."""
        self._is_read = True
        if not self._pending:
            super().end()

    def finish(self) -> None:
        """The call rests until the client follows."""
        self.pause()
        self.end()

    def hand_over(self, path: str | None) -> Permit | None:
        """Returns the permit for the next request, if that goes to the same service. Otherwise the call ends."""
        permit, service = self._permit, self._permit._service()
        if service is None or service.path != path or permit._moment is None:
            self.stop()
            return None
        if not self._stop_waiting():
            return None
        self._permit = Permit()
        if permit._tell is not None:
            permit._tell.if_dropped = UNUSED
        permit._unwatch()
        permit._set_resting(False)
        return permit

    def _stop_waiting(self) -> bool:
        try:
            response = self._pending.pop()
        except IndexError:
            return False
        self._chain = None
        if response is not None:
            response.__class__ = type(response).__base__
            del response._breakerd_redirect
        return True


def is_redirect(status: int, headers: Any) -> bool:
    """Whether HTTP clients can follow a response."""
    return status in (301, 302, 303, 307, 308) and "location" in headers


def leading_to(chain: object) -> Redirect | None:
    """Returns the redirect that a request of this chain follows, if any."""
    reference = _latest.get()
    redirect = reference() if reference else None
    return redirect if redirect is not None and redirect._pending and redirect._chain is chain else None


@functools.lru_cache
def _watched_class(kind: type, unfollowed: str | None) -> type:
    def set_attribute(response: Any, name: str, value: object) -> None:
        object.__setattr__(response, name, value)
        if name == unfollowed and (redirect := vars(response).get("_breakerd_redirect")):
            redirect.stop()

    return type(kind.__name__, (kind,), {"__module__": kind.__module__, "__setattr__": set_attribute})


# Weak, because a body that is dropped unread must end its call.
_latest: ContextVar[weakref.ref[Redirect] | None] = ContextVar("breakerd_redirect", default=None)
latest_redirect = _latest.get
