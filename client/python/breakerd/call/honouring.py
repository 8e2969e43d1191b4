"""Gets the permit of an inner guard that its outer guard entitles to a call, such as the rollback of a transaction."""

from time import monotonic_ns

from ..permit import Permit
from ..pool.pool import lock
from ..pool.slots import SlotLentError
from ..rejected import Rejected
from ..service import Service
from . import nesting
from .admission import new_worker
from .attempt import Attempt, WaitingClient
from .page import ALL_PPM, NO_RETRY, PERMIT, SHARE


def honour(client: WaitingClient, service: Service) -> Permit:
    """Returns a permit without waiting. Raises an uncounted `Rejected` only if an operator has forced the breaker open."""
    if permit := service._acquire_nested_at_once():
        return permit
    word = service._word()
    if word and word & NO_RETRY and word & (SHARE | PERMIT) != ALL_PPM:
        # The agent would count a rejection.
        return honoured_permit(client, service)
    try:
        return Attempt(client, service, 0, is_queued=False).make()
    except Rejected as rejected:
        if rejected.state == "forced_open":
            raise
        return honoured_permit(client, service, guarded=rejected.code != "local_breaker")


def honoured_permit(client: WaitingClient, service: Service, *, guarded: bool = True) -> Permit:
    """Allows a call that would be rejected on its own, or raises `SlotLentError`."""
    worker = new_worker(client, service)
    if not nesting.borrow_slot(worker):
        worker.end()
        raise SlotLentError
    client._count(granted=guarded)
    permit = Permit(service.report_without_permit, monotonic_ns(), False, service.call_timeout, target=service, guarded=guarded)
    permit._is_honoured = True
    permit._worker = worker
    nesting.share_worker(worker)
    with lock[0]:
        worker.take(is_sent=True)
    return permit
