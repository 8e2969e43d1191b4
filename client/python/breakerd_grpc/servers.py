"""Gives each call of a server its own request scope, and tells the agent which services the server handles."""

import functools
import inspect
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import aclosing, contextmanager
from typing import Any

import grpc

import breakerd
from breakerd.pool.progress import Binding, RequestScope, request_scope

from .channels import service_of

Behavior = Callable[..., Any]
_END = object()


class ServerInterceptor(grpc.ServerInterceptor):
    """Runs each incoming call in its own scope, as `breakerd.request()` does. A stream is one request.

    It also passes the name of the call's gRPC service to `client.serves`, except for health checks and reflection.
    """

    def __init__(self, client: breakerd.Client) -> None:
        self._client = client

    def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        return _intercept(self._client, continuation(handler_call_details), handler_call_details.method)


class AsyncServerInterceptor(grpc.aio.ServerInterceptor):
    """Like `ServerInterceptor`, for `grpc.aio`."""

    def __init__(self, client: breakerd.Client) -> None:
        self._client = client

    async def intercept_service(self, continuation: Any, handler_call_details: Any) -> Any:
        return _intercept(self._client, await continuation(handler_call_details), handler_call_details.method)


def _intercept(client: breakerd.Client, handler: Any, method: str) -> Any:
    if handler is None:
        return None
    service = service_of(method)
    if not service.startswith(("grpc.health.", "grpc.reflection.")):
        client.serves(service)
    kind = "_".join("stream" if streams else "unary" for streams in (handler.request_streaming, handler.response_streaming))
    behavior = getattr(handler, kind)
    # gRPC inspects the kind of function, and reads options from its attributes.
    scoped = functools.partial(_runner(behavior, handler.response_streaming), behavior)
    create = getattr(grpc, f"{kind}_rpc_method_handler")
    return create(functools.update_wrapper(scoped, behavior), handler.request_deserializer, handler.response_serializer)


def _runner(behavior: Behavior, is_streaming: bool) -> Behavior:
    if inspect.isasyncgenfunction(behavior):
        return _stream_async
    if inspect.iscoroutinefunction(behavior):
        return _run_async
    return _stream if is_streaming and not getattr(behavior, "experimental_non_blocking", False) else _run


@contextmanager
def _ending(scope: RequestScope) -> Iterator[RequestScope]:
    try:
        yield scope
    finally:
        scope.end()


def _run(behavior: Behavior, *args: Any) -> Any:
    with _ending(RequestScope()) as scope, Binding(request_scope, scope):
        return behavior(*args)


async def _run_async(behavior: Behavior, *args: Any) -> Any:
    with _ending(RequestScope()) as scope, Binding(request_scope, scope):
        return await behavior(*args)


def _stream(behavior: Behavior, *args: Any) -> Iterator[Any]:
    scope = RequestScope()
    try:
        with Binding(request_scope, scope):
            responses = behavior(*args)
            return _responses(iter(responses) if isinstance(responses, Iterable) else responses, scope)
    except BaseException:
        scope.end()
        raise


def _responses(responses: Iterator[Any], scope: RequestScope) -> Iterator[Any]:
    with _ending(scope):
        while True:
            with Binding(request_scope, scope):
                response = next(responses, _END)
            if response is _END:
                return
            yield response


async def _stream_async(behavior: Behavior, *args: Any) -> AsyncIterator[Any]:
    # Each call has its own task, so the scope may stay bound between messages.
    with _ending(RequestScope()) as scope, Binding(request_scope, scope):
        async with aclosing(behavior(*args)) as responses:
            async for response in responses:
                yield response
