"""Relates a permit that is held without `with` to the guards that run in its context before it reports.

The context refers to such permits weakly, because a dropped permit must be released. Only the slow path of `acquire`
records them. A service stays on that path once a guard has run inside one of its held permits.
"""

import weakref

from ..permit import HOLDING, NO_PERMIT, Permit, Scope, enclosing, held, held_permits, is_related, set_enclosing


def hold(permit: Permit) -> None:
    """Records a permit that `acquire` returns."""
    permit._scope = permit._scope or Scope()
    held.set(tuple(map(weakref.ref, [permit, *held_permits()][:HELD_MAX])))
    if enclosing()._moment is None:
        set_enclosing(HOLDING)


def has_released() -> bool:
    """Lets the context return to the fast path if it holds no permit any more. Returns whether that just happened."""
    is_idle = enclosing() is HOLDING and not held_permits()
    if is_idle:
        set_enclosing(NO_PERMIT)
    return is_idle


def holder_of(path: str) -> Permit | None:
    """Returns the latest held permit for this service, a parent or an instance."""
    for permit in held_permits():
        service = permit._service()
        if service is not None and is_related(service.path, path):
            return permit
    return None


HELD_MAX = 8  # The latest permits of a context that are searched.
