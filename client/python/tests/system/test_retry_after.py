"""`Retry-After` reaches the agent, however the response is made known."""

import urllib.error
import urllib.request
from contextlib import suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler

import breakerd
from breakerd.outcome.retry_after import wait_in_error, wait_in_headers

from ..stage import wait_for
from .test_http import Http


class Limited(BaseHTTPRequestHandler):
    """Asks every caller to wait for 500 s."""

    def do_GET(self) -> None:
        self.send_response(503)
        self.send_header("Retry-After", "500")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class RetryAfter(Http):
    """The wait after a trip."""

    def test_every_way_of_reporting_sets_the_wait(self) -> None:
        import httpx
        import requests

        from breakerd_httpx import BreakerTransport
        from breakerd_requests import BreakerAdapter

        agent = self.agent("failure_threshold: 1, recovery_mode: adaptive, recovery_timeout: 10m")
        client, url = self.client(agent), f"http://{self.web(Limited)}/"
        session, plain = requests.Session(), requests.Session()
        session.mount("http://", BreakerAdapter(client, key=lambda _: "adapter"))
        session.trust_env = plain.trust_env = False
        session.get(url)
        with httpx.Client(transport=BreakerTransport(client, httpx.HTTPTransport(), lambda _: "transport")) as web:
            web.get(url)
        client.service("returned").call(lambda: plain.get(url))
        with suppress(requests.HTTPError), client.service("raised").acquire():
            plain.get(url).raise_for_status()
        with suppress(urllib.error.HTTPError):
            client.service("urllib").call(lambda: urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url))
        client.service("answered").acquire().answered(503, {"retry-after": "500"})
        for name in ("adapter", "transport", "returned", "raised", "urllib", "answered"):
            wait_for(f"{name} to open", lambda name=name: agent.service(name)["state"] == "open")
            self.assertTrue(300_000 < agent.service(name)["retry_after_ms"] <= 550_000, name)

    def test_a_throttled_call_can_give_the_wait(self) -> None:
        service = self.client(self.agent("recovery_mode: adaptive, recovery_timeout: 10m")).service("store")

        def refusal() -> breakerd.Rejected | None:
            try:
                service.acquire().throttled(retry_after=500)
            except breakerd.Rejected as rejected:
                return rejected
            return None

        self.assertTrue(300 < wait_for("a refusal", refusal).retry_after <= 550)

    def test_seconds_and_dates_are_read_and_anything_else_is_not(self) -> None:
        def wait(value: str, kind: str = "http_429") -> tuple[str, ...]:
            return wait_in_headers(kind, {"Retry-After": value, "Date": "Sun, 06 Nov 1994 08:49:37 GMT"})

        self.assertEqual(wait(" 0.5 "), ("retry_after_ms=500",))
        self.assertEqual(wait("Sun, 06 Nov 1994 08:49:40 GMT"), ("retry_after_ms=3000",))
        self.assertEqual(wait("9" * 40), ("retry_after_ms=86400000",))
        for invalid in ("", "soon", "-1", "nan", "inf", "Sun, 06 Nov 1994 08:49:30 GMT", "Sun, 06 Nov 99999 08:49:30 GMT"):
            self.assertEqual(wait(invalid), (), invalid)
        self.assertEqual(wait("2", "http_500"), ())
        self.assertEqual(wait_in_error("http_429", urllib.error.HTTPError("", 429, "", Message(), None)), ())
