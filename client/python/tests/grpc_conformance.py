"""The program that the gRPC conformance suite drives. With the argument `aio`, it uses `grpc.aio`.

It reads one command a line, and prints one line for each:

    call ADDRESS METHOD KIND DEADLINE_MS WAIT_MS CANCEL_MS TEXT  ->  STATUS MESSAGES REJECTION_CODE
    serve ADDRESS                                                ->  PORT
"""

import asyncio
import functools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc

import breakerd
import breakerd_grpc

KINDS = {"unary": "unary_unary", "server": "unary_stream", "client": "stream_unary", "bidi": "stream_stream"}
IS_ASYNC = sys.argv[1:] == ["aio"]
client = breakerd.Client(deadline=5)
servers: list[Any] = []


@functools.cache
def channel(address: str, wait: float = 0) -> Any:
    plain = (grpc.aio if IS_ASYNC else grpc).insecure_channel(address, [("grpc.enable_http_proxy", 0)])
    return breakerd_grpc.guard(plain, client, wait=wait)


class Call:
    """Makes a call in a `with` block, which prints its result."""

    def __init__(self, address: str, method: str, kind: str, deadline: str, wait: str, cancel: str, *text: str) -> None:
        self.method = getattr(channel(address, int(wait) / 1e3), KINDS[kind])(method)
        message = " ".join(text).encode()
        self.request = iter([message]) if kind in ("client", "bidi") else message
        self.has_one_reply = kind in ("unary", "client")
        self.timeout, self.cancel_after = int(deadline) / 1e3 or None, int(cancel) / 1e3
        self.replies: list[bytes] = []

    def __enter__(self) -> Call:
        return self

    def __exit__(self, _kind: object, error: Any, _trace: object) -> bool:
        is_cancelled = isinstance(error, (grpc.FutureCancelledError, asyncio.CancelledError))
        status = 0 if error is None else 1 if is_cancelled else error.code().value[0]
        cause = error and error.__cause__
        client.flush(10)
        print(status, len(self.replies), cause.code if isinstance(cause, breakerd.Rejected) else "-", flush=True)
        return True

    def run(self) -> None:
        if self.has_one_reply and not self.cancel_after:
            self.replies.append(self.method(self.request, timeout=self.timeout))
            return
        call = (self.method.future if self.has_one_reply else self.method)(self.request, timeout=self.timeout)
        if self.cancel_after:
            threading.Timer(self.cancel_after, call.cancel).start()
        self.replies.extend([call.result()] if self.has_one_reply else call)

    async def run_async(self) -> None:
        call = self.method(self.request, timeout=self.timeout)
        if self.cancel_after:
            asyncio.get_running_loop().call_later(self.cancel_after, call.cancel)
        if self.has_one_reply:
            self.replies.append(await call)
            return
        async for reply in call:
            self.replies.append(reply)


def relay(stock: Any, request: bytes, context: Any) -> Any:
    try:
        stock(request)
        return stock(request)
    except grpc.RpcError as error:
        return context.abort(error.code(), error.details())


async def relay_async(stock: Any, request: bytes, context: Any) -> Any:
    try:
        await stock(request)
        return await stock(request)
    except grpc.RpcError as error:
        return await context.abort(error.code(), error.details())


def bind(server: Any, behavior: Any, address: str) -> int:
    handler = grpc.unary_unary_rpc_method_handler(functools.partial(behavior, channel(address).unary_unary("/shop.Stock/Get")))
    for service, method in (("shop.Orders", "Get"), ("grpc.health.v1.Health", "Check")):
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, {method: handler})])
    servers.append(server)
    return int(server.add_insecure_port("127.0.0.1:0"))


def main() -> None:
    for command, *words in map(str.split, sys.stdin):
        if command == "serve":
            server = grpc.server(ThreadPoolExecutor(16), interceptors=[breakerd_grpc.ServerInterceptor(client)])
            port = bind(server, relay, *words)
            server.start()
            print(port, flush=True)
        else:
            with Call(*words) as call:
                call.run()
    for server in servers:
        server.stop(None)


async def main_async() -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, *words = line.split()
        if command == "serve":
            server = grpc.aio.server(interceptors=[breakerd_grpc.AsyncServerInterceptor(client)])
            port = bind(server, relay_async, *words)
            await server.start()
            print(port, flush=True)
        else:
            with Call(*words) as call:
                await call.run_async()
    for server in servers:
        await server.stop(None)


if __name__ == "__main__":
    asyncio.run(main_async()) if IS_ASYNC else main()
