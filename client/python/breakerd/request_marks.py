"""Decides which HTTP requests an adapter with the option `repeatable` may send twice."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from .call.attempt_scope import is_inside_attempt
from .pool.progress import Binding


@contextmanager
def repeatable(is_repeatable: bool = True, /) -> Iterator[None]:
    """Marks the HTTP requests in a `with` block as repeatable whatever their method, or with False as not repeatable.

    Only an adapter with the option `repeatable` reads the mark. It never repeats a protocol upgrade, or a request with a
    streamed body.
    """
    if not isinstance(is_repeatable, bool):
        raise TypeError(f"expected True or False, not {is_repeatable!r}")
    mark = [is_repeatable]
    try:
        with Binding(_mark, mark):
            yield
    finally:
        # A task that outlives the block must not keep the permission for its later writes.
        if is_repeatable:
            mark.clear()


def may_repeat(request: Any, *, has_body: bool) -> bool:
    """Returns whether the adapter may repeat a request whose body is in memory."""
    if "upgrade" in request.headers or request.method == "CONNECT" or is_inside_attempt():
        return False
    return next(iter(_mark.get() or ()), request.method in SAFE_METHODS and not has_body)


_mark: ContextVar[list[bool] | None] = ContextVar("breakerd_repeatable", default=None)

SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
