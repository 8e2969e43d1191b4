"""The caller of the suite for HTTP adapters (`tests/adapters/callers.py`). Its argument names the client."""

import asyncio
import functools
import importlib
import os
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, closing
from urllib.parse import parse_qs, urlsplit

import breakerd

IDLE_MAX, PIECE = 100, 1 << 16
TRUST = os.environ["SSL_CERT_FILE"]


class UnsupportedError(Exception):
    pass


def refuse_if(condition):
    if condition:
        raise UnsupportedError


def pieces(length):
    return (b"x" * min(PIECE, length - at) for at in range(0, length, PIECE))


async def async_pieces(length):
    for piece in pieces(length):
        yield piece


def length_of_event(piece):
    if b"error" in piece:
        raise RuntimeError("an error event")
    return len(piece)


def read_events(events, read, pause):
    length = 0
    time.sleep(pause)
    for piece in events:
        if read == "first":
            break
        time.sleep(0 if length else pause)
        length += length_of_event(piece)
    return length


async def read_async_events(events, read, pause):
    length = 0
    await asyncio.sleep(pause)
    async for piece in events:
        if read == "first":
            break
        await asyncio.sleep(0 if length else pause)
        length += length_of_event(piece)
    return length


async def in_new_thread(method, *args):
    """A reset leaves its error in OpenSSL's queue for the thread, which fails another case's call (python/cpython#148594)."""
    with ThreadPoolExecutor(1) as thread:
        return await asyncio.get_running_loop().run_in_executor(thread, method, *args)


class Caller:
    is_async = False

    def __init__(self, mode, http2, serial=None, pool=None, retries=None, named=None, hook=None, guard=None, **others):
        refuse_if(hook or (http2 == "1" and not (self.is_async or serial)))
        refuse_if(http2 == "1" and others.get("uploads") == "concurrent")
        refuse_if("queue_timeout" in others and not self.is_async)
        self.client = None if mode == "plain" else breakerd.Client(workers=int(others.get("workers", 0)) or None)
        self.silence = int(others.get("silence", 0)) / 1000 or None
        self.balance, self.guards_each, self.unread = mode == "balanced", guard, []
        self.naming = {"key": lambda request: parse_qs(urlsplit(str(request.url)).query)["service"][0]} if named else {}
        self.http = self.open(http2 == "1", pool and int(pool), retries)

    async def call(self, url, timeout, upload=None, source=None, read=None, pause=0, around=None, cancel=None):  # noqa: ASYNC109
        """The parameters are the options of the suite's protocol."""
        refuse_if(cancel and not self.is_async)
        body = upload and ((async_pieces if self.is_async else pieces)(int(upload)) if source else b"x" * int(upload))
        send, arguments = self.send, ["POST" if upload else "GET", url, body, int(timeout) / 1000, read]
        if read in ("events", "first"):
            send = self.client.service(around).guard(self.stream) if around and self.client else self.stream
            arguments = [url, int(timeout) / 1000, read, int(pause) / 1000]
        task = asyncio.ensure_future(self.run(send, *arguments))
        if cancel:
            asyncio.get_running_loop().call_later(int(cancel) / 1000, task.cancel)
        try:
            return "answered {} {}".format(*await task)
        except (Exception, asyncio.CancelledError) as error:
            return f"{'rejected' if isinstance(error, breakerd.Rejected) else 'failed'} {error!r}"

    async def finish(self):
        if self.client:
            await asyncio.to_thread(self.client.flush, 10)
            await asyncio.to_thread(self.client.close)
        await self.run(self.close)
        return "ok"

    def run(self, method, *args):
        return method(*args) if self.is_async else in_new_thread(method, *args)

    def close(self):
        return self.http.close()


class Requests(Caller):
    def open(self, is_http2, pool, retries):
        import requests
        import urllib3

        from breakerd_requests import BreakerAdapter

        # An adapter is a pool.
        refuse_if(is_http2 or self.guards_each)
        options = {"pool_maxsize": pool or IDLE_MAX, "pool_block": bool(pool)}
        options["max_retries"] = urllib3.Retry(2, status_forcelist=[503]) if retries else 0
        guarded = functools.partial(BreakerAdapter, self.client, balance=self.balance, **self.naming)
        session = requests.Session()
        session.verify, session.trust_env = TRUST, False
        session.mount("https://", (guarded if self.client else requests.adapters.HTTPAdapter)(**options))
        return session

    def send(self, method, url, body, seconds, read):
        response = self.http.request(method, url, data=body, timeout=seconds, stream=bool(read))
        if read:
            self.unread.append(response) if read == "never" else response.close()
        return response.status_code, 0 if read else len(response.content)

    def stream(self, url, seconds, read, pause):
        with self.http.get(url, timeout=seconds, stream=True) as response:
            return response.status_code, read_events(response.iter_content(None), read, pause)


class Httpx(Caller):
    def open(self, is_http2, pool, retries):
        refuse_if(retries or (pool and not self.is_async) or (is_http2 and self.silence))
        httpx = importlib.import_module(sys.argv[1].removesuffix("-async"))
        limits = httpx.Limits(max_connections=pool or IDLE_MAX, max_keepalive_connections=IDLE_MAX)
        kind, context = httpx.AsyncClient if self.is_async else httpx.Client, ssl.create_default_context(cafile=TRUST)
        return self.guard(kind(http2=is_http2, limits=limits, verify=context, follow_redirects=True, trust_env=False))

    def guard(self, http):
        from breakerd_httpx import guard

        return guard(http, self.client, balance=self.balance, **self.naming) if self.client else http

    def begin(self, method, url, body, seconds, read):
        http = self.guard(self.http) if self.guards_each else self.http
        return http.send(http.build_request(method, url, content=body, timeout=seconds), stream=bool(read))

    def send(self, method, url, body, seconds, read):
        response = self.begin(method, url, body, seconds, read)
        if read:
            self.unread.append(response) if read == "never" else response.close()
        return response.status_code, 0 if read else len(response.content)

    def stream(self, url, seconds, read, pause):
        with closing(self.begin("GET", url, None, seconds, read)) as response:
            return response.status_code, read_events(response.iter_bytes(), read, pause)


class AsyncHttpx(Httpx):
    is_async = True

    async def send(self, method, url, body, seconds, read):
        response = await self.begin(method, url, body, seconds, read)
        if read:
            self.unread.append(response) if read == "never" else await response.aclose()
        return response.status_code, 0 if read else len(response.content)

    async def stream(self, url, seconds, read, pause):
        async with aclosing(await self.begin("GET", url, None, seconds, read)) as response:
            return response.status_code, await read_async_events(response.aiter_bytes(), read, pause)

    def close(self):
        return self.http.aclose()


class Aiohttp(Caller):
    is_async = True

    def open(self, is_http2, pool, retries):
        import aiohttp

        from breakerd_aiohttp import BreakerConnector, BreakerMiddleware

        refuse_if(is_http2 or retries == "status")
        self.timeout, options = aiohttp.ClientTimeout, {"limit": pool or IDLE_MAX}
        if not self.client:
            self.middlewares = tuple
            return aiohttp.ClientSession(connector=aiohttp.TCPConnector(**options))
        self.middlewares = lambda: (BreakerMiddleware(self.client, **self.naming),)
        return aiohttp.ClientSession(
            connector=BreakerConnector(balance=self.balance, **options), middlewares=self.middlewares()
        )

    async def send(self, method, url, body, seconds, read):
        own = {"middlewares": self.middlewares()} if self.guards_each else {}
        response = await self.http.request(method, url, data=body, timeout=self.timeout(total=seconds), **own)
        if read:
            self.unread.append(response) if read == "never" else response.release()
        return response.status, 0 if read else len(await response.read())

    async def stream(self, url, seconds, read, pause):
        async with self.http.get(url, timeout=self.timeout(total=seconds, sock_read=self.silence)) as response:
            return response.status, await read_async_events(response.content.iter_any(), read, pause)


KINDS = {"requests": Requests, "httpx": Httpx, "httpx-async": AsyncHttpx, "httpx2-async": AsyncHttpx, "aiohttp": Aiohttp}
callers = {}


async def execute(number, verb, *words):
    options = dict(word.split("=", 1) for word in words)
    try:
        if verb == "open":
            callers[number], answer = KINDS[sys.argv[1]](**options), "ok"
        elif verb == "send":
            answer = await callers[options.pop("client")].call(**options)
        else:
            answer = await callers.pop(options["client"]).finish()
    except UnsupportedError:
        answer = "unsupported"
    print(number, answer, flush=True)


def exit_on_error(task):
    if error := task.exception():
        sys.excepthook(type(error), error, error.__traceback__)
        os._exit(1)


async def main():
    loop, lines, tasks = asyncio.get_running_loop(), asyncio.StreamReader(), set()
    loop.set_default_executor(ThreadPoolExecutor(10_000))
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async for line in lines:
        tasks.add(task := asyncio.create_task(execute(*line.decode().split())))
        task.add_done_callback(tasks.discard)
        task.add_done_callback(exit_on_error)


if __name__ == "__main__":
    asyncio.run(main())
