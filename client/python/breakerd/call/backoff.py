"""Keeps the threads that sleep before they retry a rejected call within their service's share of the workers."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from ..base import system
from ..pool.pool import QUEUED, Worker, lock
from ..pool.reserve import SHARE, USUALLY
from ..pool.sizes import Size
from ..rejected import Rejected
from ..service import Service
from . import nesting
from .admission import new_worker


def is_final(rejected: Rejected) -> bool:
    """Returns whether a rejection is meant to free its worker, or is deliberate."""
    return rejected.code in ("pool_full", "calls_overdue") or rejected.state == "forced_open" or rejected._is_by_close


@contextmanager
def backing_off(service: Service) -> Iterator[bool]:
    """Provides whether the caller may sleep. It then counts like a call that waits for its permit."""
    with ExitStack() as stack:
        worker = new_worker(service._client, service)
        stack.callback(worker.end)
        nesting.share_worker(worker)
        size = worker.account.pool.size
        with lock[0]:
            has_room = _is_exempt(worker) or (_has_room(worker) and (not size.group or _take_place(size, stack)))
            worker.set_queued(has_room)
        yield has_room


def _is_exempt(worker: Worker) -> bool:
    """Returns whether its request sleeps already, or the service's share is the whole pool, as in a batch job."""
    account = worker.account
    return bool(worker.request and (account.pool, QUEUED) in worker.request.counts) or account.reserve.usual_shortage > USUALLY


def _has_room(worker: Worker) -> bool:
    """Applies the usual share to this process. All sleeping threads count, so that several services cannot fill it."""
    pool = worker.account.pool
    pool.reclaim()
    usage = worker.usage()
    return usage._replace(total=usage.total + pool.queued, own=usage.own + pool.queued).has_room()


def _take_place(size: Size, stack: ExitStack) -> bool:
    """Applies it to a shared pool."""
    return system.take_place(f"breakerd-backoff-{size.group}", min(size.workers * SHARE // (SHARE + 1), PLACES_MAX), stack)


PLACES_MAX = 256  # Each costs a system call.
