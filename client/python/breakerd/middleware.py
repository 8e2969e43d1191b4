"""Gives each request of a WSGI or ASGI application its own scope, until its response has ended."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sized
from typing import Any, cast

from .base import forks
from .pool.progress import Binding, RequestScope, current_request, request_scope


class WSGIMiddleware:
    """Runs each request in its own scope, as `breakerd.request()` does.

    The scope includes a streamed response body, except that a `wsgi.file_wrapper` is read outside it.
    """

    def __init__(self, app: Callable[..., Iterable[bytes]]) -> None:
        self.app = app

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if _has_scope(environ):
            return self.app(environ, start_response)
        request = RequestScope(environ)
        try:
            with Binding(request_scope, request):
                body = self.app(environ, start_response)
        except BaseException:
            request.end()
            raise
        if type(body) in (list, tuple, bytes) or _is_file(body, environ.get("wsgi.file_wrapper")):
            request.end()
            return body
        return (_SizedBody if isinstance(body, Sized) else _Body)(body, request)


class ASGIMiddleware:
    """Runs each HTTP request in its own scope, as `breakerd.request()` does.

    WebSockets, lifespan events and background tasks have no scope.
    """

    def __init__(self, app: Callable[..., Awaitable[None]]) -> None:
        self.app = app

    async def __call__(
        self, scope: Mapping[str, Any], receive: Callable[[], Awaitable[Any]], send: Callable[[Any], Awaitable[None]]
    ) -> None:
        if _has_scope(scope):
            return await self.app(scope, receive, send)
        if scope["type"] != "http":
            with Binding(request_scope, None):
                return await self.app(scope, receive, send)
        request, has_trailers = RequestScope(scope), False

        async def send_and_watch(message: Mapping[str, Any]) -> None:
            nonlocal has_trailers
            kind = message.get("type")
            if kind == "http.response.start":
                has_trailers = bool(message.get("trailers"))
            kinds, more = (TRAILERS, "more_trailers") if has_trailers else (BODIES, "more_body")
            is_last = kind in kinds and not message.get(more)
            await send(message)
            if is_last:
                request.end()

        try:
            with Binding(request_scope, request):
                return await self.app(scope, receive, send_and_watch)
        finally:
            request.end()


class _Body:
    """Enters the scope for each chunk, because the server's thread may serve other requests between them."""

    def __init__(self, body: Iterable[bytes], request: RequestScope) -> None:
        self._body, self._request = body, request

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_body"), name)

    def __iter__(self) -> Iterator[bytes]:
        with Binding(request_scope, self._request):
            chunks = iter(self._body)
        return self if chunks is self._body else _Body(chunks, self._request)

    def __next__(self) -> bytes:
        with Binding(request_scope, self._request):
            return next(cast("Iterator[bytes]", self._body))

    def close(self) -> None:
        try:
            if hasattr(self._body, "close"):
                with Binding(request_scope, self._request):
                    self._body.close()
        finally:
            self._request.end()


class _SizedBody(_Body):
    """A server may set `Content-Length` for a body of one chunk."""

    def __len__(self) -> int:
        return len(cast(Sized, self._body))


def _has_scope(source: object) -> bool:
    """Returns whether an outer middleware has opened the scope of this very request."""
    forks.check()
    request = current_request()
    return request is not None and request.source is source


def _is_file(body: object, wrapper: object) -> bool:
    """Returns whether the server must get this object to use `sendfile`. uWSGI's wrapper returns the file itself."""
    return isinstance(body, wrapper) if isinstance(wrapper, type) else wrapper is not None and hasattr(body, "fileno")


BODIES = ("http.response.body", "http.response.zerocopysend", "http.response.pathsend")
TRAILERS = ("http.response.trailers",)
