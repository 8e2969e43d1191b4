"""Test fixtures for `balance`: servers on several loopback addresses behind one name, and a caller for each HTTP client."""

import asyncio
import atexit
import functools
import itertools
import json
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
from contextlib import suppress
from unittest import mock

import h2.config
import h2.connection
import h2.events
import h2.exceptions
import httpx
import httpx2
import requests

from breakerd.testing import FakeClient
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter

from .silence import fall_silent
from .stage import PATIENCE, Stage
from .windows import HOUR

IPS = A, B, C = "127.0.0.2", "127.0.0.3", "127.0.0.4"
HELD = "hang", "stall"


@functools.cache
def certificate():
    """Returns a file with the certificate and key of both sides."""
    folder = tempfile.mkdtemp(prefix="brk-py-")
    atexit.register(shutil.rmtree, folder)
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pods"
    names, path = "subjectAltName=DNS:api.test,DNS:other.test", f"{folder}/both.pem"
    subprocess.run([*command.split(), "-addext", names, "-keyout", path, "-out", path], check=True, capture_output=True)
    return path


def tls_context(protocol):
    context = ssl.SSLContext(protocol)
    context.load_cert_chain(certificate())
    context.load_verify_locations(certificate())
    context.verify_mode = ssl.CERT_REQUIRED
    return context


class Pods:
    """Answers with the status in the path, and a description of the request. The body of `/stall` waits for `release`."""

    def __init__(self):
        self.answer, self.sick, self.frozen, self.open = [A], set(), set(), set()
        self.accepted, self.lookups, self.held, self.stalled, self.listeners = [], [], [], [], []
        self.numbers, self.port = itertools.count(), 0
        self.tls = tls_context(ssl.PROTOCOL_TLS_SERVER)
        self.tls.set_alpn_protocols(["h2", "http/1.1"])
        self.tls.sni_callback = lambda line, name, _: setattr(line, "sni", name)
        for ip in IPS:
            self.listeners.append(listener := socket.create_server((ip, self.port)))
            self.port = listener.getsockname()[1]
            threading.Thread(target=self.accept, args=(listener, ip), daemon=True).start()

    def close(self):
        # The first address goes last, because another process may then get its port, and need it on the others.
        for listener in reversed(self.listeners):
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def resolve(self, host, port, family=0, type=0, proto=0, flags=0, real=socket.getaddrinfo):  # noqa: A002 - as in `socket`
        host = host.decode() if isinstance(host, bytes) else host
        self.lookups.append(host)
        is_known = host.endswith(".test") and self.answer and not flags & socket.AI_NUMERICHOST
        return [real(ip, port, family, type, proto, socket.AI_NUMERICHOST)[0] for ip in (self.answer if is_known else [host])]

    def release(self):
        while self.held:
            self.held.pop()()

    def accept(self, listener, ip):
        with suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(listener.accept()[0], ip), daemon=True).start()

    def serve(self, line, ip):
        seen = {"ip": ip, "connection": next(self.numbers)}
        self.open.add(seen["connection"])
        self.accepted.append(ip)
        with suppress(OSError, h2.exceptions.ProtocolError):
            line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while ip in self.frozen and line.recv(4096):
                self.stalled.append(ip)
                fall_silent(line)
            if line.recv(1, socket.MSG_PEEK) == b"\x16":
                line = self.tls.wrap_socket(line, server_side=True)
                seen |= {"sni": line.sni, "peer": line.getpeercert()["subject"], "alpn": line.selected_alpn_protocol()}
            (self.serve_http2 if seen.get("alpn") == "h2" else self.serve_http1)(line, seen)
        line.close()
        self.open.remove(seen["connection"])

    def serve_http1(self, line, seen):
        def begin(status, headers):
            line.sendall("\r\n".join([f"HTTP/1.1 {status} X", *map(": ".join, headers), "", ""]).encode())

        with line.makefile() as file:
            while head := list(itertools.takewhile(str.strip, file)):
                self.respond(head[0].split()[1], {**seen, "head": head}, begin, line.sendall)
                if head[0].split()[1].endswith(HELD):
                    fall_silent(line)

    def serve_http2(self, line, seen):
        def begin(stream, status, headers):
            state.send_headers(stream, [(":status", status), *headers])

        def finish(stream, body):
            with lock:
                state.send_data(stream, body, end_stream=True)
                line.sendall(state.data_to_send())

        lock = threading.RLock()
        state = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False, header_encoding="ascii"))
        state.initiate_connection()
        while received := line.recv(65536):
            with lock:
                path = ""
                for event in state.receive_data(received):
                    if isinstance(event, h2.events.RequestReceived):
                        steps = (functools.partial(step, event.stream_id) for step in (begin, finish))
                        self.respond(path := dict(event.headers)[":path"], {**seen, "head": event.headers}, *steps)
                line.sendall(state.data_to_send())
                if path.endswith(HELD):
                    fall_silent(line)

    def respond(self, path, seen, begin, finish):
        word, body = path.rpartition("/")[2], json.dumps(seen).encode()
        status = "500" if seen["ip"] in self.sick else word if word.isdigit() else "200"
        if word != "hang":
            begin(status, [("content-length", str(len(body))), ("location", "/200"), ("set-cookie", "a=b")])
        if word in HELD:
            self.held.append(lambda: finish(body))
        else:
            finish(body)


class PodStage(Stage):
    """A test of one HTTP client. An async client runs in another thread, so that all share their tests."""

    library, is_async, is_http2 = requests, False, False

    def setUp(self):
        self.pods, self.fake = Pods(), FakeClient()
        self.name = f"api.test:{self.pods.port}"
        self.addCleanup(self.pods.close)
        self.patch(socket, getaddrinfo=self.pods.resolve)
        self.patch("breakerd_requests.watching", IDLE=HOUR)
        self.patch("breakerd_httpx.lanes", TIMEOUT=PATIENCE)
        self.patch("breakerd.balance.dialing", BUSY_WAIT=PATIENCE, HANDSHAKE_MAX=PATIENCE)
        self.fail_over_after(PATIENCE)
        if self.is_async:
            self.loop = asyncio.new_event_loop()
            thread = threading.Thread(target=self.loop.run_forever, daemon=True)
            thread.start()
            self.addCleanup(self.loop.close)
            self.addCleanup(thread.join)
            self.addCleanup(self.loop.call_soon_threadsafe, self.loop.stop)

    def patch(self, target, **values):
        patch = mock.patch.multiple(target, **values)
        patch.start()
        self.addCleanup(patch.stop)

    def fail_over_after(self, seconds):
        self.patch("breakerd.balance.dialing", SLICE_MAX=seconds)
        self.patch("breakerd_httpx.async_dialer", STAGGER=seconds)

    def caller(self, client=None, *, balance=True, repeatable=False, proxy=None, limit=20, **options):
        if self.library is requests:
            http = requests.Session()
            http.verify = http.cert = certificate()
            http.trust_env, http.proxies = False, {"http": proxy} if proxy else {}
            adapter = BreakerAdapter(
                client or self.fake, balance=balance, repeatable=repeatable, pool_maxsize=limit, pool_block=True, **options
            )
            for scheme in ("http://", "https://"):
                http.mount(scheme, adapter)
        else:
            kind = self.library.AsyncClient if self.is_async else self.library.Client
            options |= {"limits": self.library.Limits(max_connections=limit, keepalive_expiry=None), "proxy": proxy}
            options |= {"verify": tls_context(ssl.PROTOCOL_TLS_CLIENT), "http2": self.is_http2}
            http = guard(
                kind(timeout=PATIENCE, trust_env=False, follow_redirects=True, **options),
                client or self.fake,
                balance=balance,
                repeatable=repeatable,
            )
        self.addCleanup(lambda: self.finish(http.aclose()) if self.is_async else http.close())
        return http

    def finish(self, work):
        return asyncio.run_coroutine_threadsafe(work, self.loop).result() if self.is_async else work

    def get(self, http, path="200", *, origin="https://api.test", timeout=PATIENCE):
        return self.finish(http.get(f"{origin}:{self.pods.port}/{path}", timeout=timeout))

    def connections(self, http, *paths):
        return [self.get(http, path).json()["connection"] for path in paths]


def for_each_client(tests, *, is_async=(False, True), is_http2=(False, True)):
    """Returns the test classes by name."""
    kinds = list(itertools.product((httpx, httpx2), is_async, is_http2))
    if False in is_async and False in is_http2:
        kinds.append((requests, False, False))
    classes = {}
    for library, awaits, multiplexes in kinds:
        name = f"{tests.__name__}_{library.__name__}{'_async' * awaits}{'_http2' * multiplexes}"
        fields = {"library": library, "is_async": awaits, "is_http2": multiplexes, "__module__": tests.__module__}
        classes[name] = type(name, (tests, PodStage), fields)
    return classes
