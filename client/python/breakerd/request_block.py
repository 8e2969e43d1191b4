"""Marks a block or a function as one request."""

import functools
import inspect
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, cast

from .base import forks
from .pool.progress import Binding, RequestScope, current_request, request_scope


def request() -> RequestBlock:
    """Opens a request scope, which marks the calls that belong to one incoming request.

    Use it in a `with` or `async with` block, or as the decorator of a function or an async function.

    Once a service has answered a call of the request, the request's next 50 calls to that service within 30 seconds are
    allowed, even if the breaker is half-open or ramping, or the service is overloaded. A trip or a failed probe after the
    latest answer ends this exemption. All other limits, such as `max_concurrent` and `rate_limit`, still apply.

    The request's parallel calls count as one of the client's `workers`.

    A scope that is opened inside another one joins the outer scope. Tasks and threads that inherit the scope's `contextvars`
    belong to the request until it ends.
    """
    return RequestBlock()


class RequestBlock:
    """The context manager and decorator that `request` returns."""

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

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a generator runs after its function returns; put breakerd.request() around the code that reads it")

        def call(*args: Any, **kwargs: Any) -> Any:
            with RequestBlock():
                return function(*args, **kwargs)

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            with RequestBlock():
                return await function(*args, **kwargs)

        return cast(F, functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call))
