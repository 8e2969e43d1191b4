"""A plain guard changes nothing. The cases follow Python's data model, and the client APIs of aiohttp and gRPC."""

import asyncio
import contextvars
import copy
import dataclasses
import inspect
import itertools
import operator
import queue
import threading
from collections import namedtuple
from collections.abc import AsyncIterator, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from types import SimpleNamespace
from typing import Any
from unittest import mock

import aiohttp
import grpc

import breakerd
from breakerd.call import downloads, reading
from breakerd.testing import FakeClient

from ..comparison import BufferedHandler, Comparison, Table, broken_source, cancelled, entered
from ..stage import PATIENCE, wait_for

VARIABLE = contextvars.ContextVar("variable", default=0)


def echo(first: object = 1) -> Generator[Any, Any]:
    """Yields what it is sent."""
    yield (yield first)


def started() -> Generator[Any, Any]:
    next(generator := echo())
    return generator


async def items() -> AsyncIterator[int]:
    yield 1


class Query:
    """Awaited, sliced or iterated, as the queries and models of asynchronous ORMs are."""

    limit = 1

    def __await__(self) -> Any:
        return asyncio.sleep(0, self.limit).__await__()

    def __aiter__(self) -> Any:
        return items()

    def __getitem__(self, index: int) -> int:
        return index


class StoredResponse:
    """A model with a deferred column."""

    _meta = None
    status_code = property(lambda self: vars(self).setdefault("loaded", 503))


def described(function: Any) -> object:
    tests = (inspect.isfunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction, inspect.iscoroutinefunction)
    details = inspect.signature(function), function.__annotations__, function.__doc__
    return [test(function) for test in tests], details, copy.copy(function) is function


def row(value: object) -> tuple[Any, str]:
    return lambda guard: guard(lambda: value)() is value, "success"


async def use_query(guard: Any) -> object:
    query = guard(Query)()
    query.limit = 5
    return query[3], query in {query}, [item async for item in query], await query, await query


async def return_model(guard: Any) -> object:
    return type(await guard(asyncio.sleep)(0, Query()))


async def share_context(guard: Any) -> object:
    async def work() -> object:
        VARIABLE.set(1)
        return asyncio.current_task()

    return await guard(work)() is asyncio.current_task(), VARIABLE.get()


async def own_timer(guard: Any) -> None:
    await guard(asyncio.wait_for)(asyncio.Event().wait(), 0.001)


async def cancel_body(guard: Any) -> bool:
    async def work() -> None:
        async with guard(asynccontextmanager(items))():
            is_ready.set()
            await asyncio.Event().wait()

    return await cancelled(work(), is_ready := asyncio.Event())


FUNCTIONS: Table = {
    "arguments": (lambda guard: guard(dict)([(1, 2)], self=3, function=4, fallback=5), "success"),
    "inspection": (lambda guard: [described(guard(each)) for each in (started, echo, items, own_timer)], ""),
    "method": (lambda guard: next(type("Text", (str,), {"echo": guard(echo)})("a").echo()), "success"),
    "exception": (lambda guard: guard(int)("a"), "failure"),
    "generator": (lambda guard: [next(each := guard(echo)()), each.send(2), each.__name__, each.close()], "success"),
    "started generator": (lambda guard: guard(started)().send(2), "success"),
    "unused generator": (lambda guard: guard(echo)().close(), ""),
    "broken generator": (lambda guard: list(guard(broken_source)()), "failure"),
    "iterator": (lambda guard: [operator.length_hint(each := guard(itertools.repeat)(1, 3)), repr(each), *each], "success"),
    "error in a body": (lambda guard: entered(guard(contextmanager(echo))("a"), int), "success"),
    "cancelled body": (cancel_body, "success"),
    "closed coroutine": (lambda guard: guard(lambda: asyncio.sleep(0))().close(), ""),
    "dropped coroutine": (lambda guard: bool(guard(lambda: asyncio.sleep(0))()), ""),
    "future": (lambda guard: entered(ThreadPoolExecutor(1), lambda pool: guard(pool.submit)(int).result()), "success"),
    "awaitable": (use_query, "success"),
    "awaitable model": (return_model, "success"),
    "task and context": (share_context, "success"),
    "own timer": (own_timer, "timeout"),
    "named tuple": row(namedtuple("Row", "status_code headers")(503, {})),
    "dataclass": row(dataclasses.make_dataclass("WebhookResponse", ["status"])(503)),
    "own response type": (row(dataclasses.make_dataclass("Fetched", ["status", "headers"])(503, {}))[0], "failure"),
    "own response object": (row(SimpleNamespace(status_code=503, headers={}))[0], "failure"),
    "record with headers": row(dataclasses.make_dataclass("Delivery", ["id", "status", "headers"])(7, 503, {})),
    "namespace": row(SimpleNamespace(status=503)),
    "deferred column": (lambda guard: vars(guard(StoredResponse)()), "success"),
}


async def read_entered(request: Any, is_ready: asyncio.Event) -> bytes:
    async with request as response:
        is_ready.set()
        return await response.read()


async def read_awaited(request: Any, is_ready: asyncio.Event) -> bytes:
    response = await request
    is_ready.set()
    return await response.read()


async def close(get: Any) -> None:
    (await get("/stall")).close()
    await asyncio.sleep(0.01)


def downloads_by(read: Any) -> Table:
    async def cancel(get: Any, stall_us: int) -> bool:
        is_ready = asyncio.Event()
        with mock.patch.object(reading, "STALL_MIN_US", stall_us):
            result = await cancelled(read(get("/stall"), is_ready), is_ready, 0.3 if stall_us == 1 else 0)
        await asyncio.sleep(0.01)
        return result

    return {
        "body": (lambda get: read(get("/gzip", json=[1]), asyncio.Event()), "success"),
        "503": (lambda get: read(get("/503"), asyncio.Event()), "failure"),
        "closed": (close, "success"),
        "cancelled download": (lambda get: cancel(get, 10**8), "success"),
        "cancelled stall": (lambda get: cancel(get, 1), "abandoned"),
    }


def guard_of(client: breakerd.Client | None) -> Any:
    return client.service("web").guard if client else lambda function: function


class SameGuard(Comparison):
    def test_functions(self) -> None:
        for policy in ("", "max_concurrent: 1, timeout: 1m"):
            self.compare(FUNCTIONS, lambda case, client: case(guard_of(client)), policy)

    @mock.patch.object(downloads, "POLL", 0.001)
    def test_aiohttp(self) -> None:
        async def run(case: Any, client: breakerd.Client | None) -> object:
            async with aiohttp.ClientSession(self.server.url) as http:
                return await case(guard_of(client)(http.get))

        self.server.RequestHandlerClass = BufferedHandler
        for read in (read_entered, read_awaited):
            self.compare(downloads_by(read), run)

    def test_grpc(self) -> None:
        ended: queue.Queue[None] = queue.Queue()

        def serve(requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
            for request in requests:
                if request == b"fail":
                    context.abort(grpc.StatusCode.UNAVAILABLE, "down")
                if request == b"stay":
                    context.add_callback((has_left := threading.Event()).set)
                    context.add_callback(lambda: ended.put(None))
                    yield request
                    has_left.wait()
                yield request

        handler = grpc.method_handlers_generic_handler("Echo", {"Echo": grpc.stream_stream_rpc_method_handler(serve)})
        server = grpc.server(ThreadPoolExecutor(4), [handler])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.addCleanup(lambda: server.stop(0).wait())
        table: Table = {
            "read": (lambda call: list(call(iter([b"a", b"b"]))), "success"),
            "failed": (lambda call: call(iter([b"fail"])).code(), "failure"),
            # A caller that leaves at once can overtake the thread that waits for the headers.
            "cancelled": (
                lambda call: [next(each := call(iter([b"stay"]))), each.cancel(), ended.get(True, PATIENCE)],
                "success|abandoned",
            ),
            "dropped": (lambda call: [next(call(iter([b"stay"]))), ended.get(True, PATIENCE)], "success|abandoned"),
        }
        with grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as channel:
            method = channel.stream_stream("/Echo/Echo")
            for name, (case, expected) in table.items():
                with self.subTest(name):
                    client = FakeClient()
                    self.assertEqual(case(guard_of(client)(method)), case(method))
                    self.assertRegex(wait_for("the outcome", lambda client=client: client.outcomes("web"))[0].result, expected)
        wait_for("the watchers to end", lambda: all(thread.name != "breakerd-stream" for thread in threading.enumerate()))
