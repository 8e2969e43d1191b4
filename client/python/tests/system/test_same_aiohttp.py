"""The adapter for aiohttp changes nothing, with and without `balance`. The cases follow aiohttp's client reference."""

import asyncio
import functools
import io
import socket
import ssl

import aiohttp
from aiohttp import web

from breakerd.call import downloads
from breakerd_aiohttp import BreakerConnector, BreakerMiddleware

from ..comparison import BRIEF, BufferedHandler, Comparison, broken_source, cancelled
from ..pods import Pods, tls_context
from ..silence import timeouts_await_silence
from ..stage import PATIENCE


async def summary(got):
    return got.status, got.raw_headers, await got.read(), got.url, [each.status for each in got.history], repr(got)


def send(method, path="200", **options):
    async def case(http):
        made = {name: make() if callable(make) else make for name, make in options.items()}
        async with http.request(method, path, **made) as got:
            return await summary(got)

    return case


def read(use, path):
    async def case(http):
        async with http.get(path) as got:
            return await use(got)

    return case


def timing_out(path, **timeout):
    async def case(http):
        with timeouts_await_silence():
            return await send("GET", path, timeout=aiohttp.ClientTimeout(**timeout))(http)

    return case


def each_of(*cases):
    async def case(http):
        return [await each(http) for each in cases]

    return case


async def relayed(pieces):
    for piece in pieces:
        yield piece


def form():
    return aiohttp.FormData({"file": io.BytesIO(b"abc"), "name": "a"}, default_to_multipart=True)


async def lines(got):
    return [line async for line in got.content]


async def drop(http):
    status = (await http.get("stall", timeout=aiohttp.ClientTimeout(None))).status
    await http.close()
    # The call ends with the next look at its body.
    await asyncio.sleep(2 * downloads.POLL)
    return status


async def cancel_upload(http):
    async def source():
        yield b"a"
        is_ready.set()
        await asyncio.Event().wait()

    return await cancelled(http.post("200", data=source()), is_ready := asyncio.Event())


def cancel_request(server):
    async def case(http):
        async def watch():
            while not server.seen:  # noqa: ASYNC110 - the server is another thread
                await asyncio.sleep(0.002)
            is_ready.set()

        is_ready = asyncio.Event()
        return await asyncio.gather(cancelled(http.get("hang"), is_ready), watch())

    return case


async def cancel_download(http):
    async def download():
        async with http.get("stall") as got:
            await got.content.readline()
            is_ready.set()
            await got.read()

    return await cancelled(download(), is_ready := asyncio.Event())


async def retry_once(request, handler):
    (await handler(request)).release()
    return await handler(request)


async def websocket(http):
    async def echo(request):
        await (line := web.WebSocketResponse()).prepare(request)
        async for message in line:
            await line.send_str(message.data)
        return line

    await (runner := web.ServerRunner(web.Server(echo))).setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    async with http.ws_connect(f"ws://127.0.0.1:{runner.addresses[0][1]}/") as line:
        await line.send_str("a")
        answer = await line.receive_str(timeout=PATIENCE)
    await runner.cleanup()
    return answer


class OwnResponse(aiohttp.ClientResponse):
    async def read(self):
        return (await super().read()).upper()


class Loopback(aiohttp.abc.AbstractResolver):
    async def resolve(self, host, port=0, **_):
        ip = "127.0.0.2" if host.endswith(".test") else "127.0.0.1"
        return [{"hostname": host, "host": ip, "port": port, "family": socket.AF_INET, "proto": 0, "flags": 0}]

    async def close(self):
        raise AssertionError("the resolver is the program's")


class Plain(Comparison):
    balance = False

    def setUp(self):
        super().setUp()
        self.server.RequestHandlerClass = BufferedHandler

    async def run_case(self, case, client, outer=(), connecting=None, **options):
        connector = functools.partial(BreakerConnector, balance=self.balance) if client else aiohttp.TCPConnector
        guards = [BreakerMiddleware(client, lambda _: "web")] if client else []
        options |= {"connector": connector(resolver=Loopback(), **connecting or {}), "middlewares": [*outer, *guards]}
        async with aiohttp.ClientSession(self.server.url, **options) as http:
            return await case(http)

    def test_requests(self):
        get = send("GET")
        table = {
            "one connection": (each_of(get, send("HEAD"), get), "success success success"),
            "not found": (each_of(send("GET", "404"), get), "ignored success"),
            "raise_for_status": (send("GET", "503", raise_for_status=True), "failure"),
            "throttled": (send("GET", "429"), "throttled"),
            "gzip": (send("GET", "gzip"), "success"),
            "json": (send("POST", json={"a": 1}, params={"b": "c"}, cookies={"d": "e"}), "success"),
            "file": (send("PUT", data=lambda: io.BufferedReader(io.BytesIO(b"abc"))), "success"),
            "form": (send("POST", data=form), "success"),
            "generator": (send("POST", data=lambda: relayed([b"a", b"b"])), "success"),
            "expect100": (send("POST", data=lambda: relayed([b"a"]), expect100=True), "success"),
            "broken source": (send("POST", data=lambda: relayed(broken_source())), ""),
            "redirect": (send("GET", "302"), "success"),
            "redirect with a file": (send("POST", "307", data=lambda: io.BufferedReader(io.BytesIO(b"abc"))), "success"),
            "redirects not followed": (each_of(*[send("GET", "302", allow_redirects=False)] * 2), "success success"),
            "too many redirects": (send("GET", "302", max_redirects=1), "success"),
            "aiohttp's retry": (send("GET", "reset"), "failure failure"),
            "no retry of a POST": (send("POST", "reset"), "failure"),
            "proxy": (send("GET", "http://api.test/a", proxy=self.server.url), "success"),
            "tunnel refused": (send("GET", "https://api.test/", proxy=self.server.url), "failure"),
            "websocket": (websocket, "success"),
        }
        self.compare(table, self.run_case)

    def test_streams_timeouts_and_cancellation(self):
        table = {
            "lines": (read(lines, "chunks"), "success"),
            "broken": (send("GET", "broken"), "failure"),
            "broken lines": (read(lines, "broken-chunks"), "failure"),
            "never read": (read(lambda _: asyncio.sleep(0), "stall"), "success"),
            "session closed before the body": (drop, "success"),
            "total": (timing_out("hang", total=BRIEF), "timeout"),
            "total in the body": (timing_out("stall", total=BRIEF), "timeout"),
            "sock_read in the body": (timing_out("stall", sock_read=BRIEF), "timeout"),
            "cancelled request": (cancel_request(self.server), "abandoned"),
            "cancelled upload": (cancel_upload, ""),
            "cancelled download": (cancel_download, "success"),
        }
        self.compare(table, self.run_case, "timeout: 1m")

    def test_the_programs_own_retry_and_response_class(self):
        run = functools.partial(self.run_case, outer=[retry_once], response_class=OwnResponse)
        self.compare({"retry": (send("GET", "404"), "ignored ignored")}, run)

    def test_traces(self):
        async def run(case, client):
            async def note(name, *_):
                events.append(name)

            events, trace = [], aiohttp.TraceConfig()
            for name in dir(trace):
                if name.startswith("on_") and not (self.balance and "dns" in name):
                    getattr(trace, name).append(functools.partial(note, name))
            return await self.run_case(case, client, trace_configs=[trace]), events

        self.compare({"redirect": (send("GET", f"http://localhost:{self.server.server_port}/302"), "success")}, run)

    def test_https(self):
        def get(host, **options):
            async def case(http):
                async with http.get(f"https://{host}:{pods.port}/302", **options) as got:
                    return {**await got.json(content_type=None), "connection": None}

            return case

        pods = Pods()
        self.addCleanup(pods.close)
        table = {
            "client certificate": (get("api.test"), "success"),
            "server_hostname": (get("wrong.test", server_hostname="other.test"), "success"),
            "wrong name": (get("wrong.test"), "failure"),
            "unknown authority": (get("api.test", ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)), "failure"),
        }
        self.compare(table, functools.partial(self.run_case, connecting={"ssl": tls_context(ssl.PROTOCOL_TLS_CLIENT)}))


class Balanced(Plain):
    balance = True
