"""Uses the library as a program on Windows or macOS would. `system/test_other_systems.py` runs it.

    python3 -m tests.other_system win32|darwin [unittest's arguments]

It imitates the system: it sets `sys.platform`, and removes what that system lacks. Python's own modules and the HTTP clients
are imported before that, because they would look for the system's native modules.
"""

import asyncio
import builtins
import importlib
import itertools
import mmap
import os
import pkgutil
import select
import selectors
import signal
import socket
import sys
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import ModuleType
from typing import Any
from unittest import mock

import aiohttp
import grpc
import httpx
import requests
from urllib3.util import Retry

# The beginnings of the names that a system lacks.
ONLY_LINUX: dict[ModuleType, tuple[str, ...]] = {
    os: ("O_NOATIME", "O_PATH", "O_TMPFILE", "eventfd", "memfd_create", "pidfd_open", "pipe2", "sched_getaffinity"),
    socket: ("MSG_CMSG_CLOEXEC", "MSG_MORE", "SOCK_CLOEXEC", "SOCK_NONBLOCK", "SO_PEERCRED", "TCP_INFO", "TCP_USER_TIMEOUT"),
    select: ("epoll", "EPOLL"),
    mmap: ("MADV_DONTFORK", "MAP_POPULATE"),
    signal: ("SIGRT", "pidfd_send_signal"),
    time: ("CLOCK_BOOTTIME", "pthread_getcpuclockid"),
}
ONLY_UNIX: dict[ModuleType, tuple[str, ...]] = {
    os: ("O_CLOEXEC", "O_DIRECTORY", "O_NOFOLLOW", "O_NONBLOCK", "fork", "geteuid", "getuid", "register_at_fork", "uname"),
    socket: ("AF_UNIX", "CMSG_", "MSG_DONTWAIT", "MSG_NOSIGNAL", "SCM_", "SO_REUSEPORT", "recv_fds", "send_fds"),
    select: ("poll", "POLL"),
    mmap: ("MADV_", "MAP_", "PROT_"),
    signal: ("SIGALRM", "SIGCHLD", "SIGHUP", "SIGKILL", "SIGPIPE", "SIGUSR", "alarm", "pthread_", "setitimer"),
    time: ("CLOCK_", "clock_"),
}
UNIX_MODULES = ("fcntl", "grp", "pwd", "resource", "termios")


def remove(names: dict[ModuleType, tuple[str, ...]]) -> None:
    for module, beginnings in names.items():
        for name in [name for name in vars(module) if name.startswith(beginnings)]:
            delattr(module, name)


def without_proc(function: Callable[..., Any]) -> Callable[..., Any]:
    def call(path: Any, *args: Any, **options: Any) -> Any:
        if str(path).startswith("/proc/"):
            raise FileNotFoundError(path)
        return function(path, *args, **options)

    return call


def imitate(platform: str) -> None:
    sys.platform = platform
    remove(ONLY_LINUX)
    builtins.open, os.readlink = without_proc(open), without_proc(os.readlink)
    if platform == "win32":
        remove(ONLY_UNIX)
        sys.modules.update(dict.fromkeys(UNIX_MODULES))


class Handler(BaseHTTPRequestHandler):
    """Answers with the status that the path names."""

    def do_GET(self) -> None:
        self.send_response(int(self.path[1:]))
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        """Keeps the output clean."""


async def fetch(url: str) -> int:
    async with httpx.AsyncClient(trust_env=False) as http:
        return (await http.get(url)).status_code


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
URL = f"http://localhost:{server.server_port}"
run = asyncio.SelectorEventLoop(selectors.SelectSelector()).run_until_complete
run(fetch(f"{URL}/200"))  # httpx imports its backends on first use.
imitate(sys.argv.pop(1))

import breakerd  # noqa: E402
import breakerd_aiohttp  # noqa: E402
import breakerd_grpc  # noqa: E402
import breakerd_httpx  # noqa: E402
import breakerd_requests  # noqa: E402
from breakerd.pool import servers  # noqa: E402
from breakerd.testing import FakeClient  # noqa: E402


def fail() -> None:
    raise ConnectionRefusedError


def by_requests(client: breakerd.Client, url: str, **options: Any) -> int:
    with requests.Session() as session:
        session.trust_env = False
        session.mount("http://", breakerd_requests.BreakerAdapter(client, balance=True, **options))
        return session.get(url).status_code


def by_httpx(client: breakerd.Client, url: str) -> int:
    with breakerd_httpx.guard(httpx.Client(trust_env=False), client, balance=True) as http:
        return http.get(url).status_code


def by_async_httpx(client: breakerd.Client, url: str) -> int:
    async def get() -> int:
        async with breakerd_httpx.guard(httpx.AsyncClient(trust_env=False), client, balance=True) as http:
            return (await http.get(url)).status_code

    return run(get())


def by_aiohttp(client: breakerd.Client, url: str) -> int:
    async def get() -> int:
        connector, guard = breakerd_aiohttp.BreakerConnector(balance=True), breakerd_aiohttp.BreakerMiddleware(client)
        async with aiohttp.ClientSession(connector=connector, middlewares=[guard]) as http, http.get(url) as response:
            return response.status

    return run(get())


class Program(unittest.TestCase):
    def test_every_module_is_imported(self) -> None:
        for package in (breakerd, breakerd_aiohttp, breakerd_grpc, breakerd_httpx, breakerd_requests):
            for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
                importlib.import_module(module.name)
        self.assertIn("breakerd.gunicorn", sys.modules)

    def test_calls_are_allowed_with_one_warning(self) -> None:
        async def double(number: int) -> int:
            return 2 * number

        for client in (breakerd.Client(), breakerd.Client("agent.sock", workers=4, wait=1)):
            pay = client.service("pay")
            with self.assertLogs("breakerd", "WARNING") as logs:
                for number in range(20):
                    self.assertRaises(ConnectionRefusedError, pay.guard(fail))
                    with breakerd.request():
                        self.assertEqual(pay.guard(abs)(-number), number)
                    self.assertEqual(run(pay.guard(double)(number)), 2 * number)
            self.assertEqual([line.rpartition("; ")[2] for line in logs.output], ["the agent needs Linux"])
            self.assertEqual(client.counters.unguarded, 60)
            client.close()

    def test_the_local_breaker_opens_and_recovers(self) -> None:
        clock = self.enterContext(mock.patch("breakerd.local.monotonic", return_value=0))
        client = breakerd.Client(local_breaker=breakerd.LocalBreaker(failures=2, wait=1))
        for _ in range(2):
            self.assertRaises(ConnectionRefusedError, client.service("pay").guard(fail))
        with self.assertRaises(breakerd.Rejected) as caught:
            client.service("pay").guard(abs)(-1)
        self.assertEqual(caught.exception.code, "local_breaker")
        clock.side_effect = itertools.count(step=0.25)
        self.assertEqual(client.service("pay", wait=60).guard(abs)(-1), 1)

    def test_the_test_double_records_and_rejects(self) -> None:
        fake = FakeClient()
        fake.open_after("pay", 1)
        self.assertRaises(ConnectionRefusedError, fake.service("pay").guard(fail))
        self.assertRaises(breakerd.Rejected, fake.service("pay").guard(fail))
        self.assertEqual(([outcome.result for outcome in fake.outcomes("pay")], fake.rejections("pay")), (["failure"], 1))

    def test_each_http_adapter_follows_the_local_breaker(self) -> None:
        for get in (by_requests, by_httpx, by_async_httpx, by_aiohttp):
            with self.subTest(get.__name__):
                client = breakerd.Client(local_breaker=breakerd.LocalBreaker(failures=2, wait=600))
                self.assertEqual([get(client, f"{URL}/{status}") for status in (200, 500, 500)], [200, 500, 500])
                self.assertRaises(breakerd.Rejected, get, client, f"{URL}/200")

    def test_a_grpc_channel_follows_the_local_breaker(self) -> None:
        def answer(request: bytes, context: grpc.ServicerContext) -> bytes:
            return request or context.abort(grpc.StatusCode.UNAVAILABLE, "down")

        methods = grpc.method_handlers_generic_handler("shop.Stock", {"Get": grpc.unary_unary_rpc_method_handler(answer)})
        stock = grpc.server(ThreadPoolExecutor(1), [methods])
        target = f"127.0.0.1:{stock.add_insecure_port('127.0.0.1:0')}"
        stock.start()
        self.addCleanup(stock.stop, None)
        client = breakerd.Client(local_breaker=breakerd.LocalBreaker(failures=1, wait=600))
        with breakerd_grpc.guard(grpc.insecure_channel(target, [("grpc.enable_http_proxy", 0)]), client) as channel:
            get = channel.unary_unary("/shop.Stock/Get")
            self.assertEqual(get(b"item"), b"item")
            self.assertRaises(grpc.RpcError, get, b"")
            self.assertRaisesRegex(grpc.RpcError, "the local breaker is open", get, b"item")

    def test_a_worker_of_a_server_with_several_processes_retries_a_rejection(self) -> None:
        servers.register(lambda: servers.Server(os.getppid(), 4, 4, servers.TASKS))
        self.addCleanup(servers.register, lambda: None)
        fake, name = FakeClient(), URL.removeprefix("http://")
        fake.open_breaker(name)
        self.assertRaises(breakerd.Rejected, by_requests, fake, f"{URL}/200", max_retries=Retry(2, backoff_factor=0.01))
        self.assertEqual(fake.rejections(name), 3)


unittest.main()
