"""Marks a block or a function as one request."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, TypeVar, cast

from .base import forks
from .pool.progress import Binding, RequestScope, current_request, request_scope

F = TypeVar("F", bound=Callable[..., Any])


def request() -> RequestBlock:
    """Marks one request: with `with` or `async with`, or as the decorator of a function or an async function.

    Once a service has answered the request, half-open, a ramp and an overload allow its next 50 calls to that service
    within 30 seconds. A trip or a failed probe since the latest answer ends that. All other limits still apply.

    Its parallel calls hold one of the client's `workers` together.

    A request inside another one joins it. Tasks and threads belong to it if they have its `contextvars`, until it ends.
    """
    return RequestBlock()


class RequestBlock:
    """The result of `request`."""

    _cleanup: ExitStack | None = None

    def __enter__(self) -> None:
        if self._cleanup is not None:
            raise RuntimeError("this request is already open; call breakerd.request() for each block")
        forks.check()
        self._cleanup, outer = ExitStack(), current_request()
        if outer is None or not outer.is_live:
            scope = RequestScope()
            self._cleanup.callback(scope.end)
            self._cleanup.enter_context(Binding(request_scope, scope))

    def __exit__(self, *_: object) -> None:
        cleanup, self._cleanup = self._cleanup, None
        if cleanup is not None:
            cleanup.close()

    async def __aenter__(self) -> None:
        self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    def __call__(self, function: F) -> F:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a generator runs after its function returns; put breakerd.request() around the code that reads it")

        def call(*args: Any, **kwargs: Any) -> Any:
            with RequestBlock():
                return function(*args, **kwargs)

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            with RequestBlock():
                return await function(*args, **kwargs)

        return cast(F, functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call))
