"""Reads the states of services without taking a permit."""

from time import monotonic
from typing import NamedTuple

from ..base.names import SERVICES_MAX
from ..base.wire import LOCATE, QUERY, STATUS, STATUS_PAGE, VERDICT, Answer, pack
from ..call.page import NO_RETRY, STATE_AT, Slot
from ..rejected import STATES
from .session import Session


class _Asked(NamedTuple):
    """The state of a service without a slot on the page."""

    state: str
    at: float


class States:
    """The states that one connection knows."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self._sources: dict[str, Slot | _Asked] = {}

    def known(self, path: str) -> tuple[str, bool] | None:
        """Returns the state, and whether calls may be retried. Never waits."""
        source = None if self.session.is_over else self._sources.get(path)
        if isinstance(source, _Asked):
            return (source.state, source.state in RETRYING) if monotonic() - source.at < 2 * ASKING_INTERVAL else None
        word = source and source.live_word()
        return (STATES[word >> STATE_AT & 7], not word & NO_RETRY) if word else None

    def is_current(self, path: str, *, is_awaited: bool) -> bool:
        """Returns whether the agent need not be asked."""
        self.session.poll()
        source = self._sources.get(path)
        is_due = isinstance(source, _Asked) and (is_awaited or monotonic() - source.at > ASKING_INTERVAL)
        return not is_due and self.known(path) is not None

    def ask(self, path: str, wait: float) -> None:
        """Asks for the service's slot, or else for its state."""
        self.session.request(pack("nt", LOCATE, path), wait, lambda answer: self._keep(path, self.session.slot_in(answer)))
        if isinstance(self._sources.get(path), Slot) and self.known(path):
            return
        verdicts: list[Answer] = []
        self.session.request(pack("nt", QUERY, path), wait, verdicts.append)

        def take(status: Answer) -> None:
            kind, verdict, *_ = verdicts[0]
            own = status[1] if status[0] == STATUS_PAGE else None
            # A rejection may be a parent's.
            state = verdict[1] if kind == VERDICT and len(verdict) > 1 else own
            self._keep(path, _Asked("unknown" if state is None else STATES[state], monotonic()))

        self.session.request(pack("nTTnn", STATUS, path, None, 1, 0), wait, take)

    def _keep(self, path: str, source: Slot | _Asked | None) -> None:
        if source is not None:
            self._sources[path] = source
        if len(self._sources) > SERVICES_MAX:
            del self._sources[next(iter(self._sources))]


RETRYING = ("closed", "disabled", "metrics_only", "unknown")
ASKING_INTERVAL = 0.5  # Seconds: that of the heartbeat.
