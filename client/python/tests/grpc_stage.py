"""A gRPC server that acts as each request says, and one way to make calls with either of gRPC's APIs."""

import asyncio
import socket
import threading
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc

from .stage import PATIENCE, Stage, wait_for

KINDS = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")
STOCK = "shop.Stock"


class Stock:
    """Has a method for each kind of call. A request's words are `reply`, `hang`, `hold`, or the name of a status."""

    def __init__(self, address: str = "127.0.0.1:0") -> None:
        self.requests: list[bytes] = []
        self.has_ended = threading.Event()
        self.is_down = False
        self.releases = threading.Semaphore(0)  # Each ends one `hold`.
        behaviors = (
            lambda request, context: b"".join(self._act([request], context)),
            lambda request, context: self._act([request], context),
            lambda requests, context: b"".join(self._act(requests, context)),
            self._act,
        )
        methods = {kind: getattr(grpc, f"{kind}_rpc_method_handler")(act) for kind, act in zip(KINDS, behaviors, strict=True)}
        self.server = grpc.server(ThreadPoolExecutor(16), [grpc.method_handlers_generic_handler(STOCK, methods)])
        self.address = f"127.0.0.1:{self.server.add_insecure_port(address)}"
        self.server.start()

    def _act(self, requests: Any, context: Any) -> Iterator[bytes]:
        has_ended = self.has_ended = threading.Event()
        context.add_callback(has_ended.set)
        context.set_trailing_metadata([pair for pair in context.invocation_metadata() if pair[0] == "echo"])
        for request in requests:
            self.requests.append(request)
            for word in ["UNAVAILABLE"] if self.is_down else request.decode().split():
                if word == "reply":
                    yield b"tea"
                elif word == "hang":
                    has_ended.wait(2 * PATIENCE)
                elif word == "hold":
                    self.releases.acquire(timeout=2 * PATIENCE)
                else:
                    context.abort(grpc.StatusCode[word], "as requested")


class GrpcStage(Stage, unittest.IsolatedAsyncioTestCase):
    """Blocking calls run in threads, so that the same test suits both APIs."""

    api: Any = grpc

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.stock = self.new_stock()
        self.plain = await self.connect(self.stock.address)

    def new_stock(self, address: str = "127.0.0.1:0") -> Stock:
        stock = Stock(address)
        self.addCleanup(stock.server.stop, None)
        return stock

    async def connect(self, address: str) -> Any:
        channel = self.api.insecure_channel(address, [("grpc.enable_http_proxy", 0), ("grpc.max_send_message_length", 1000)])
        self.addAsyncCleanup(self.do, channel.close)
        await self.do(grpc.channel_ready_future(channel).result if self.api is grpc else channel.channel_ready)
        return channel

    def silent_channel(self) -> Any:
        """Returns a channel to a port that never answers. A real server's cancellation can overtake the caller's deadline."""
        port = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        channel = self.api.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)])
        self.addAsyncCleanup(self.do, channel.close)
        return channel

    async def do(self, function: Callable[[], Any]) -> Any:
        """Runs a method that blocks in one API, and is a coroutine in the other."""
        return await (asyncio.to_thread(function) if self.api is grpc else function())

    async def until(self, what: str, look: Callable[[], Any]) -> Any:
        return await asyncio.to_thread(wait_for, what, look)

    async def start(self, channel: Any, kind: str, request: Any, timeout_s: float = PATIENCE, **options: Any) -> Any:
        """Returns a future or a stream."""
        method = getattr(channel, kind)(f"/{STOCK}/{kind}", request_serializer=bytes)
        request = iter([request]) if kind.startswith("stream") and isinstance(request, bytes) else request
        if self.api is grpc.aio:
            return method(request, timeout=timeout_s, **options)
        return await asyncio.to_thread(getattr(method, "future", method), request, timeout=timeout_s, **options)

    async def read(self, call: Any) -> Any:
        """Returns a stream's next message, or None at its end."""
        return await self.do(lambda: next(call, None) if self.api is grpc else anext(aiter(call), None))

    async def finish(self, call: Any, kind: str) -> tuple[str, list[bytes]]:
        """Returns the status and the messages, and keeps any exception in `error`."""
        messages = []
        try:
            if kind.endswith("unary"):
                messages.append(await self.do(lambda: call.result() if self.api is grpc else call))
            while kind.endswith("stream") and (message := await self.read(call)):
                messages.append(message)
        except grpc.RpcError as error:
            self.error = error
            return error.code().name, messages
        except grpc.FutureCancelledError, asyncio.CancelledError:
            return "CANCELLED", messages
        return "OK", messages

    async def status(self, channel: Any, kind: str, request: Any, timeout_s: float = PATIENCE) -> str:
        return (await self.finish(await self.start(channel, kind, request, timeout_s), kind))[0]
