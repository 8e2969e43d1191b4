"""Remembers the services whose streams break early. `agent/docs/internals/lines.md` has the rule."""

import threading
from dataclasses import dataclass
from time import monotonic

from ..base.names import SERVICES_MAX

CLOSES_MAX = 2  # An SDK may close each stream after its last event, so this many in a row are a clean end.


@dataclass
class _Record:
    strikes: int
    last_at: float
    closes: int = 0


class Strikes:
    """A client's strikes, by service. A stream that began before the last strike neither adds to nor clears them."""

    def __init__(self) -> None:
        self._records: dict[str, _Record] = {}
        # Reentrant, because a dropped stream's finalizer can run while it is held.
        self._lock = threading.RLock()

    def count(self, path: str) -> int:
        """Returns the strikes of a service."""
        record = self._records.get(path)
        return record.strikes if record else 0

    def note_break(self, path: str, began: float) -> None:
        """A stream has broken early."""
        with self._lock:
            if (record := self._records.get(path)) and began <= record.last_at:
                record.closes = 0
                return
            self._records[path] = _Record(self.count(path) + 1, monotonic())
            if len(self._records) > SERVICES_MAX:
                del self._records[next(iter(self._records))]

    def note_success(self, path: str, began: float, *, is_closed: bool) -> None:
        """A stream has ended cleanly or has lasted, or its reader has closed it."""
        with self._lock:
            if (record := self._records.get(path)) and began > record.last_at:
                record.closes += is_closed
                if not is_closed or record.closes >= CLOSES_MAX:
                    self._records.pop(path, None)
