"""`BreakerAdapter` changes nothing. The cases follow the API references of requests and of urllib3's response."""

import array
import copy
import io
import shutil
from typing import Any

import requests
import urllib3

import breakerd
from breakerd.testing import FakeClient
from breakerd_requests import BreakerAdapter

from ..comparison import BRIEF, Comparison, Table, broken_source, copied, entered
from ..silence import timeouts_await_silence
from ..stage import PATIENCE


def web(_request: object) -> str:
    return "web"


def send(method: str, path: str = "", **options: Any) -> Any:
    def case(http: requests.Session, url: str) -> object:
        got = http.request(
            method, f"{url}/{path}", **{name: make() if callable(make) else make for name, make in options.items()}
        )
        return got.status_code, got.headers, got.content, got.url, len(got.history), dict(got.cookies), type(got.request.body)

    return case


def read(use: Any, path: str = "", **options: Any) -> Any:
    return lambda http, url: use(http.get(f"{url}/{path}", stream=True, **options))


def decoded(response: requests.Response) -> bytes:
    response.raw.decode_content = True
    shutil.copyfileobj(response.raw, file := io.BytesIO())
    return file.getvalue()


def as_text(response: requests.Response) -> list[str]:
    response.raw.auto_close = False
    return list(io.TextIOWrapper(response.raw))


class BrokenFile:
    def read(self, _size: int) -> bytes:
        raise OSError("the disk has failed")


TABLE: Table = {
    **{method: (send(method), "success") for method in ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")},
    "options": (send("GET", params={"a": [1, 2]}, headers={"X": "y"}, cookies={"c": "d"}, auth=("u", "p")), "success"),
    "form": (send("POST", data={"a": "b"}), "success"),
    "json": (send("POST", json=[1]), "success"),
    "buffer": (send("POST", data=array.array("B", b"abc")), "success"),
    "files": (send("POST", files={"f": ("f.txt", b"abc")}), "success"),
    "text file": (send("POST", data=lambda: io.StringIO("abc")), "success"),
    "file that is sent again": (send("POST", "307", data=lambda: io.BytesIO(b"abc")), "success"),
    "iterator": (send("POST", data=lambda: iter([b"a", b"b"])), "success"),
    "broken generator": (send("POST", data=broken_source), ""),
    "broken file": (send("POST", data=BrokenFile), ""),
    "no redirect": (send("GET", "302", allow_redirects=False), "success"),
    "two timeouts": (send("GET", timeout=(PATIENCE, None)), "success"),
    "timeout object": (read(lambda got: got.content, timeout=urllib3.Timeout(connect=PATIENCE)), "success"),
    "invalid timeout": (send("GET", timeout=0), ""),
    "invalid header": (send("GET", headers={"X": "€"}), ""),
    "prepared": (lambda http, url: http.send(requests.Request("PUT", url, data="a").prepare()).text, "success"),
    "proxy": (lambda http, url: http.get(url, proxies={"http": url}).text, "success"),
    "hook": (lambda http, url: http.get(url, hooks={"response": lambda got, **_: got.close()}).ok, "success"),
    "copied session": (lambda http, url: entered(copy.deepcopy(http), lambda twin: twin.get(url).text), "success"),
    "reused connection": (lambda http, url: [http.get(url).text for _ in range(2)], "success success"),
    "404": (read(requests.Response.raise_for_status, "404"), "ignored"),
    "503": (send("GET", "503"), "failure"),
    "hang": (send("GET", "hang", timeout=(PATIENCE, 0.05)), "timeout"),
    "broken body": (send("GET", "broken"), "failure"),
    "broken chunks": (send("GET", "broken-chunks"), "failure"),
    "iter_content": (read(lambda got: list(got.iter_content(3)), "chunks"), "success"),
    "iter_lines": (read(lambda got: list(got.iter_lines()), "gzip"), "success"),
    "pickled response": (read(lambda got: copied(got).text), "success"),
    "decode_content": (read(decoded, "gzip"), "success"),
    "text wrapper": (read(as_text), "success"),
    "raw lines": (read(lambda got: [next(got.raw), *got.raw]), "success"),
    "raw with": (read(lambda got: entered(got.raw, lambda raw: raw.read(2))), "success"),
    "readinto": (read(lambda got: [got.raw.readinto(bytearray(14)) for _ in range(2)], "broken"), "failure"),
    "empty read": (read(lambda got: got.raw.read(0) + got.raw.data, "broken"), "failure"),
    "read_chunked": (read(lambda got: list(got.raw.read_chunked()), "chunks"), "success"),
    "drained": (read(lambda got: got.raw.drain_conn()), "success"),
    "closed": (read(requests.Response.close, "stall"), "success"),
    "dropped": (read(bool, "stall"), "success"),
    "left": (read(lambda got: next(got.iter_content(1)), "stall"), "success"),
}


class SameRequests(Comparison):
    def run_case(self, case: Any, client: breakerd.Client | None, key: Any = web) -> Any:
        with requests.Session() as http:
            http.trust_env = False
            if client:
                http.mount("http://", BreakerAdapter(client, key))
            return case(http, self.server.url)

    def test_by_the_page(self) -> None:
        self.compare(TABLE, self.run_case)

    def test_with_permits_and_a_timeout(self) -> None:
        self.compare(TABLE, self.run_case, "max_concurrent: 1, timeout: 1m")

    def test_the_policys_timeout_limits_the_call_but_not_a_returned_body(self) -> None:
        self.enterContext(timeouts_await_silence())
        client = self.client(self.agent(f"timeout: {BRIEF * 1000:.0f}ms"))
        with self.assertRaisesRegex(requests.ReadTimeout, f"timeout={BRIEF}"):
            self.run_case(send("GET", "hang", timeout=PATIENCE), client)
        self.assertEqual(self.run_case(read(lambda got: got.content[-1:], "pause"), client), b"!")

    def test_a_pickled_session_stays_guarded(self) -> None:
        agent = self.agent()
        agent.ask("force-open", "web")
        with self.assertRaises(breakerd.Rejected):
            self.run_case(lambda http, url: copied(http).get(url), self.client(agent))

    def test_an_outer_guard_does_not_count_a_broken_source_either(self) -> None:
        client = FakeClient()
        with self.assertRaises(requests.ConnectionError), client.service("web").acquire():
            self.run_case(send("POST", data=broken_source), client)
        self.assertEqual(client.outcomes("web"), [])

    def test_a_bad_key_is_logged_once_and_the_host_counts_instead(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        with self.assertLogs("breakerd") as logs:
            for key in (lambda _: None, lambda _: "GET /users", lambda _: int("a bug")):
                self.run_case(send("GET", "503"), client, key)
                self.assertRaises(ValueError, self.run_case, send("GET"), FakeClient(), key)
        self.assertEqual((len(logs.output), agent.counted(self.server.url[7:], 3)["window"]["failed"]), (1, 3))
