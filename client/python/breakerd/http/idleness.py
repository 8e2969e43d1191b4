"""Recognizes a connection that may have died while it was idle.

Servers and load balancers drop such connections, and the client may learn of that only with its next request. That says nothing
about the service.
"""

from time import monotonic

IDLE = 1.0  # Seconds. No usual idle timeout is shorter, and a busy caller's connections rest for less.


class Idleness:
    """The requests of one connection. With HTTP/2, a whole burst takes the same idle one."""

    __slots__ = ("_requests", "_since", "is_unproven")

    def __init__(self) -> None:
        self._requests, self._since = 0, monotonic()
        self.is_unproven = False  # Whether it has brought no response since it was idle.

    def begin_request(self) -> None:
        """A request takes the connection."""
        self.is_unproven |= self._requests == 0 and monotonic() - self._since >= IDLE
        self._requests += 1

    def begin_response(self) -> None:
        """The connection works."""
        self.is_unproven = False

    def end_request(self) -> None:
        """A request has failed, or its body has been read or closed."""
        self._requests, self._since = self._requests - 1, monotonic()
