"""Runs a table of cases with and without a guard, and compares what the server and the caller saw."""

import asyncio
import gc
import gzip
import inspect
import pickle
import socket
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest import mock

import breakerd
from breakerd.link import session
from breakerd.testing import RESULTS

from .silence import fall_silent
from .stage import PATIENCE, Stage, wait_for
from .windows import HOUR

BODY = b"one\ntwo\nthree\n"
BRIEF = 0.1  # Seconds. A timeout that is meant to expire.
# The name of a case, its function, and the results that the agent must receive.
Table = dict[str, tuple[Callable[..., Any], str]]


class Server(ThreadingHTTPServer):
    """Records complete requests, each with its number on its connection."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.seen: list[object] = []


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server
    number = 0

    def handle(self) -> None:
        with suppress(OSError, ValueError):
            super().handle()

    def upload(self) -> Iterator[bytes]:
        yield self.rfile.read(int(self.headers.get("Content-Length", 0)))
        while "Transfer-Encoding" in self.headers:
            size = int(self.rfile.readline(), 16)
            yield self.rfile.read(size + 2)
            if not size:
                return

    def answer(self) -> None:
        self.number += 1
        request = repr((self.number, self.requestline, self.headers.items(), list(self.upload())))
        self.server.seen.append(request.replace(self.headers.get_boundary("\0"), "boundary"))
        path = self.path[1:]
        if path == "hang":
            fall_silent(self.connection)
            self.rfile.read()
            return
        if path == "reset":
            self.close_connection = True
            return
        chunk = b"e\r\n" + BODY + b"\r\n"
        body = {"gzip": gzip.compress(BODY, mtime=0), "chunks": chunk + b"0\r\n\r\n", "broken-chunks": chunk}.get(path, BODY)
        self.send_response_only(int(path) if path.isdigit() else 200)
        if "chunks" in path:
            self.send_header("Transfer-Encoding", "chunked")
        else:
            self.send_header("Content-Length", str(len(body) + (path in ("broken", "stall", "pause"))))
        self.send_header("Content-Encoding", "gzip" if path == "gzip" else "identity")
        self.send_header("Location", "/200")
        self.send_header("Set-Cookie", "a=b")
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)
        self.close_connection |= "broken" in path
        if path in ("stall", "pause"):
            self.wfile.flush()
            fall_silent(self.connection)
        if path == "pause":
            time.sleep(3 * BRIEF)
            self.wfile.write(b"!")

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = answer


class BufferedHandler(Handler):
    """Sends a body with its headers. aiohttp keeps a redirect's connection only if the body has arrived."""

    wbufsize = -1

    def handle_expect_100(self):
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def do_CONNECT(self):
        self.path = "/502"
        self.answer()


def broken_source() -> Iterator[bytes]:
    """An upload that is relayed from a user who disconnects."""
    yield b"a"
    raise ConnectionResetError("the user has left")


def entered(manager: Any, use: Callable[[Any], Any]) -> Any:
    with manager as value:
        return use(value)


def copied(value: Any) -> Any:
    return pickle.loads(pickle.dumps(value))


async def cancelled(work: Any, is_ready: asyncio.Event, delay: float = 0) -> bool:
    """Cancels the work once it has set the event, and has then waited for `delay` seconds."""
    task = asyncio.ensure_future(work)
    await asyncio.wait_for(is_ready.wait(), PATIENCE)
    # In steps, so that the loop's other timers run on a slow machine too.
    for _ in range(10):
        await asyncio.sleep(delay / 10)
    task.cancel()
    await asyncio.wait([task])
    return task.cancelled()


@contextmanager
def reported_results() -> Iterator[list[str]]:
    """Collects the result of each call that is reported. One entry of a batch can stand for several."""
    results: list[str] = []
    fields, entry = session.Session._fields, session.Session._entry

    def note(self: Any, call: Any) -> Any:
        results.append(RESULTS[call[0]])
        return fields(self, call)

    def note_repeats(self: Any, path: str, call: Any, repeat: int) -> Any:
        results.extend([RESULTS[call[0]]] * (repeat - 1))
        return entry(self, path, call, repeat)

    with mock.patch.multiple(session.Session, _fields=note, _entry=note_repeats):
        yield results


class Comparison(Stage):
    """The agent's breakers stay closed."""

    def setUp(self) -> None:
        self.enterContext(mock.patch("breakerd_requests.watching.IDLE", HOUR))
        self.server = Server()
        threading.Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(self.server.server_close)
        self.addCleanup(self.server.shutdown)
        # Each case collects its garbage, which is slow with all modules in it.
        gc.collect()
        gc.freeze()

    def compare(self, table: Table, run: Callable[[Any, breakerd.Client | None], Any], policy: str = "") -> None:
        """`run` runs a case with a client, or unguarded. Guarded calls must name the service `web`."""
        agent = self.agent(f"failure_threshold: 1000, {policy}")
        client = self.client(agent)
        self.by_page(client.service("web"))
        self.flush(client)
        for name, (case, expected) in table.items():
            with self.subTest(name):
                plain = self.observe(run, case, None)
                with reported_results() as results:
                    guarded = self.observe(run, case, client)
                    self.flush(client)
                self.assertEqual(guarded, plain)
                self.assertEqual(" ".join(results), expected, plain)
        self.assertEqual(agent.service("web")["in_flight"], 0)

    def observe(self, run: Callable[..., Any], *args: Any) -> object:
        threads = set(threading.enumerate())
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always", RuntimeWarning)
            warnings.simplefilter("ignore", ResourceWarning)
            try:
                result = run(*args)
                result = asyncio.run(self.alone(result)) if inspect.iscoroutine(result) else result
            except AssertionError, AttributeError, NameError:
                raise
            except Exception as error:
                result = (type(error), str(error), sorted(vars(error)), type(error.__cause__), type(error.__context__))
            gc.collect()
        # The server accepts in order, and has a thread for each open connection.
        with socket.create_connection(self.server.server_address) as last:
            last.shutdown(socket.SHUT_WR)
            last.recv(1)
        wait_for("threads and connections to end", lambda: set(threading.enumerate()) <= threads)
        seen, self.server.seen = self.server.seen, []
        return result, seen, [str(warning.message) for warning in warned if warning.category is RuntimeWarning]

    async def alone(self, work: Any) -> object:
        """Returns the result, with the number of timers that are left."""
        return await work, sum(not timer.cancelled() for timer in asyncio.get_running_loop()._scheduled)
