"""Counts the calls that wait for a worker by their request scopes."""

from __future__ import annotations

from .progress import RequestScope


class WaitingRequests:
    """Those of one service. It needs the lock of the pools."""

    def __init__(self) -> None:
        self.scoped = 0
        self.parallel = 0  # The calls whose request has several.
        self._calls: dict[RequestScope, int] = {}

    def count(self, request: RequestScope | None, change: int) -> None:
        """Adds or removes a call, unless it has no request."""
        if request is not None:
            before = self._calls.pop(request, 0)
            if after := before + change:
                self._calls[request] = after
            self.scoped += change
            self.parallel += after * (after > 1) - before * (before > 1)
