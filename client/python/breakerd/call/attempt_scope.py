"""Links an attempt of a repeatable call to the guards inside it, so that those of a loser count as cancelled."""

from contextvars import ContextVar
from time import monotonic_ns

from ..base import forks

# The kinds of a cancelled call that has lost. Only the first counts against its instance. The agent gets neither.
LOSSES = OVERTAKEN, UNNEEDED = "overtaken", "unneeded"


class AttemptScope:
    """Tasks that the attempt starts inherit this, and may outlive it. Times are those of `monotonic_ns`."""

    def __init__(self) -> None:
        self.is_running = True
        self.has_retry_after = False
        self.lost_at = 0
        self._overtaken_since = 0

    def lose(self, overtaken_since: int) -> None:
        """Notes the loss. A first attempt passes the start of the second, and a second one zero."""
        self.lost_at, self._overtaken_since = monotonic_ns(), overtaken_since

    def loss_of(self, began: int) -> str | None:
        """Returns the kind of an inner call, if it has lost with the attempt."""
        if not self.lost_at or (began > self.lost_at and not self.is_running):
            return None
        return OVERTAKEN if began < self._overtaken_since else UNNEEDED


def is_inside_attempt() -> bool:
    """Returns whether an outer call would repeat the running code."""
    scope = attempt_scope.get()
    return scope is not None and scope.is_running


def _reset_in_child() -> None:
    attempt_scope.set(None)


attempt_scope: ContextVar[AttemptScope | None] = ContextVar("breakerd_attempt_scope", default=None)
forks.in_child(_reset_in_child)
