"""The server interceptors, and the names that they report."""

import socket
import struct
import tempfile
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import grpc

import breakerd
from breakerd.pool.progress import current_request
from breakerd_grpc import AsyncServerInterceptor, ServerInterceptor

from ..grpc_stage import KINDS, STOCK, GrpcStage
from ..stage import Stage


class Servers(GrpcStage):
    api = grpc.aio

    def reply(self, *_: object) -> bytes:
        self.scopes.add(scope := current_request())
        return b"live" if scope.is_live else b"ended"

    def replies(self, *_: object) -> Iterator[bytes]:
        yield self.reply()
        yield self.reply()

    async def reply_async(self, *_: object) -> bytes:
        return self.reply()

    async def replies_async(self, *_: object) -> AsyncIterator[bytes]:
        yield self.reply()
        yield self.reply()

    async def write_replies(self, _request: object, context: Any) -> None:
        await context.write(self.reply())
        await context.write(self.reply())

    async def check(self, api: Any, unary: Any, stream: Any) -> None:
        client, self.scopes = mock.Mock(breakerd.Client), set()
        methods = {
            kind: getattr(grpc, f"{kind}_rpc_method_handler")(unary if kind.endswith("unary") else stream) for kind in KINDS
        }
        standard = ("grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection")
        handlers = [grpc.method_handlers_generic_handler(name, methods) for name in (STOCK, *standard)]
        server = api.server(
            ThreadPoolExecutor(2), handlers, [(ServerInterceptor if api is grpc else AsyncServerInterceptor)(client)]
        )
        port = server.add_insecure_port("127.0.0.1:0")
        server.start() if api is grpc else await server.start()
        (self.addCleanup if api is grpc else self.addAsyncCleanup)(server.stop, None)
        channel = await self.connect(f"127.0.0.1:{port}")
        for kind in KINDS:
            call = await self.start(channel, kind, b"tea" if kind.startswith("unary") else None)
            self.assertEqual(await self.finish(call, kind), ("OK", [b"live"] * (1 + kind.endswith("stream"))))
        for name in standard:
            self.assertEqual(await channel.unary_unary(f"/{name}/unary_unary")(b"tea"), b"live")
        self.assertEqual(await channel.unary_unary("/shop.Other/Get")(b"tea").code(), grpc.StatusCode.UNIMPLEMENTED)
        self.assertEqual([scope.is_live for scope in self.scopes], [False] * 6)
        self.assertEqual(client.mock_calls, [mock.call.serves(STOCK)] * 4)

    async def test_each_call_of_a_blocking_server_is_a_request(self) -> None:
        await self.check(grpc, self.reply, self.replies)

    async def test_each_call_of_an_async_server_is_a_request(self) -> None:
        await self.check(grpc.aio, self.reply_async, self.replies_async)
        await self.check(grpc.aio, self.reply_async, self.write_replies)
        await self.check(grpc.aio, self.reply, self.replies)


class ServedNames(Stage):
    def test_each_connection_gets_the_first_valid_names_once(self) -> None:
        names = [f"shop.S{number}" for number in range(70)]
        with tempfile.TemporaryDirectory() as folder, socket.create_server(f"{folder}/a", family=socket.AF_UNIX) as listener:
            client = breakerd.Client(f"{folder}/a")
            for _ in range(2):
                client._not_before = 0
                session = client._connected()
                with listener.accept()[0] as line, line.makefile("rb") as stream:
                    line.sendall(struct.pack("<4sHH", b"BRKD", 22, 0))
                    session.poll()
                    for name in ("", "no name", names[0], *names):
                        client.serves(name)
                    self.flush(client)
                    client.close()
                    frames = [struct.pack("<IBBB", len(name) + 3, 0xFD, 7, len(name)) + name.encode() for name in names[:64]]
                    self.assertEqual(stream.read()[8:], b"".join(frames))
