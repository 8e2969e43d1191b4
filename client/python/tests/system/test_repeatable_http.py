"""HTTP adapters with the option `repeatable`."""

import math
import time

import httpx
import trio
import urllib3

import breakerd
import breakerd_httpx
import breakerd_requests
from breakerd.balance import upstreams
from breakerd.repeat import lateness

from ..logic.test_repeatable import SUCCESS, make_prompt
from ..pods import A, B, PodStage, for_each_client
from ..stage import PATIENCE, wait_for

FAILED = ("failure", "http_500")


class TwoPods:
    def connected_to_a(self, **options):
        """Returns a client whose name has two addresses. Nothing is late until `make_prompt`."""
        self.requests, self.hanging, respond = [], set(), self.pods.respond

        def count(path, seen, *steps):
            self.requests.append(seen["ip"])
            respond("/hang" if seen["ip"] in self.hanging else path, seen, *steps)

        self.pods.respond, self.pods.answer = count, [A, B]
        self.patch(lateness, UPDATE_EVERY=lateness.SAMPLES_MAX)
        http = self.caller(balance=False, repeatable=True, **options)
        self.fake.open_breaker(other := f"{self.name}/{B}:{self.pods.port}")
        self.get(http)
        self.fake.close_breaker(other)
        self.requests.clear()
        return http

    def outcomes(self):
        return self.fake.outcomes(self.name)[1:]


class Failing(TwoPods):
    def test_the_second_attempt_takes_another_address_even_if_nothing_is_retired(self):
        self.patch(upstreams, TOKENS_MAX=0)
        http = self.connected_to_a()
        self.pods.sick.add(A)
        self.assertEqual(self.get(http).json()["ip"], B)
        self.assertEqual((self.requests, self.outcomes()), ([A, B], [FAILED, SUCCESS]))

    def test_one_address_gets_another_connection_and_the_first_response_stays_intact(self):
        self.assertEqual(self.connections(self.caller(repeatable=True), 500), [0])
        self.assertEqual(self.pods.accepted, [A, A])
        wait_for("both connections to close", lambda: not self.pods.open)

    def test_it_never_waits_for_a_connection(self):
        http = self.connected_to_a(limit=1)
        self.get(http, 500)
        # Another call takes the last connection after the check.
        for adapter in (breakerd_httpx, breakerd_requests):
            self.patch(adapter, has_room=lambda *args, real=adapter.has_room: real(*args) or True)
        self.get(http, 500)
        self.assertEqual((len(self.requests), self.outcomes(), self.fake._budgets._spent), (2, [FAILED] * 2, {}))

    def test_the_method_or_a_mark_decides(self):
        def attempts(method):
            self.requests.clear()
            self.finish(http.request(method, f"https://{self.name}/500", timeout=PATIENCE))
            return len(self.requests)

        http = self.connected_to_a()
        with breakerd.repeatable():
            self.assertEqual(attempts("POST"), 2)
        with breakerd.repeatable(False):
            self.assertEqual(attempts("GET"), 1)
        self.assertEqual(attempts("POST"), 1)


class Late(TwoPods):
    def test_a_late_request_is_overtaken_and_its_connection_closed(self):
        http = self.connected_to_a()
        make_prompt(self.fake, self.name)
        self.hanging.add(A)
        self.assertEqual(self.get(http, 302).json()["ip"], B)
        wait_for("the first connection to close", lambda: 0 not in self.pods.open)
        self.assertEqual(self.outcomes(), [SUCCESS])

    def test_a_stream_is_never_late_and_the_callers_timeout_is_final(self):
        http = self.connected_to_a(headers={"accept": "text/event-stream"})
        make_prompt(self.fake, self.name)
        self.assertRaises(self.library.TimeoutException, self.get, http, "hang", timeout=0.05)
        self.assertEqual(self.pods.accepted, [A])


class Others(TwoPods, PodStage):
    def mocked(self, handle, kind=httpx.Client):
        return breakerd_httpx.guard(kind(transport=httpx.MockTransport(handle)), self.fake, repeatable=True)

    def test_max_retries_is_not_multiplied(self):
        retry = urllib3.Retry(1, status_forcelist=[500], raise_on_status=False)
        self.get(self.connected_to_a(max_retries=retry), 500)
        self.assertEqual(len(self.requests), 3)

    def test_only_an_outer_choice_repeats(self):
        http = self.connected_to_a()
        self.fake.service("pay").choose(["a", "b"], lambda _: self.get(http, 500), repeatable=True)
        self.assertEqual(len(self.requests), 2)

    def test_unmarked_bodies_streams_and_upgrades_are_not_repeated(self):
        bodies = []
        http = self.mocked(lambda request: bodies.append(request.content) or httpx.Response(500))
        with breakerd.repeatable():
            http.post("http://api.test", content=b"a")
            http.post("http://api.test", content=iter([b"b"]))
            http.get("http://api.test", headers={"upgrade": "websocket"})
        http.request("GET", "http://api.test", content=b"c")
        self.assertEqual(bodies, [b"a", b"a", b"b", b"", b"c"])

    def test_the_second_attempt_gets_the_rest_of_the_timeout(self):
        def handle(request):
            limits.append(request.extensions["timeout"]["read"])
            time.sleep(0.02)
            return httpx.Response(500)

        async def fail_then_hang(_):
            await trio.sleep(delays.pop(0))
            return httpx.Response(500)

        limits, delays = [], [0, math.inf]
        self.mocked(handle).get("http://api.test", timeout=PATIENCE)
        self.assertLessEqual(limits[1], PATIENCE - 0.02)
        http = self.mocked(fail_then_hang, httpx.AsyncClient)
        self.assertEqual(trio.run(lambda: http.get("http://api.test", timeout=0.1)).status_code, 500)


globals().update(for_each_client(Failing) | for_each_client(Late, is_async=(True,)))
