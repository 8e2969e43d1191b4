"""The slot of `max_concurrent` that an outer guard keeps, and lends to one inner call at a time."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import NamedTuple, Protocol


class Issuer(Protocol):
    """The part of `Session` that a slot needs."""

    def hold(self, ticket: Ticket) -> None: ...
    def release(self, ticket: Ticket) -> None: ...


class Ticket(NamedTuple):
    """Identifies an agent's permit."""

    session: Issuer
    permit: int


class SlotLentError(Exception):
    """An inner call cannot be honoured, because a parallel one has the slot."""


class HeldSlot:
    """It is lent at first, and lasts until both its guard and its borrower have ended. It needs the lock of the pools."""

    def __init__(self, path: str, ticket: Ticket | None, lender: HeldSlot | None, count: Callable[[int], None]) -> None:
        """`lender` is the slot that the guard has borrowed. `count` changes the process's calls in flight to `path`."""
        inherited = lender.ticket if lender else None
        self.path = path
        self.ticket: Ticket | None = ticket or inherited
        self.is_lent = self.is_kept = True
        self._own_ticket = None if ticket == inherited else ticket
        self._lender = lender
        self._count = count
        self._calls = int(lender is None or lender.path != path)
        count(self._calls)
        if self._own_ticket:
            self._own_ticket.session.hold(self._own_ticket)

    def take_back(self) -> None:
        """Notes the end of its borrower."""
        self.is_lent = False
        if not self.is_kept:
            self._free()

    def close(self) -> None:
        """Notes the end of its guard."""
        was_kept, self.is_kept = self.is_kept, False
        if was_kept and not self.is_lent:
            self._free()

    def _free(self) -> None:
        self._count(-self._calls)
        if self._own_ticket:
            self._own_ticket.session.release(self._own_ticket)
        if self._lender:
            self._lender.take_back()


# For the call that asks the agent: the ticket of the slot that it has borrowed.
borrowed: ContextVar[Ticket | None] = ContextVar("breakerd_borrowed", default=None)
