"""urllib3's `Retry` in the requests adapter."""

import io
import os
import pickle
from unittest import mock

import requests
from urllib3 import Retry

import breakerd
from breakerd.pool import sizes
from breakerd.testing import FakeClient
from breakerd_requests import BreakerAdapter

from ..stage import Stage
from . import test_http


class Urllib3Retries(Stage):
    def setUp(self):
        self.fake = FakeClient()

    def session(self, retry):
        session = requests.Session()
        self.addCleanup(session.close)
        session.trust_env = False
        session.mount("http://", BreakerAdapter(self.fake, key=lambda _: "shop", max_retries=retry))
        return session

    def test_each_attempt_is_a_call(self):
        session = self.session(Retry(2, status_forcelist=[503]))
        self.assertRaises(requests.exceptions.RetryError, session.get, f"http://{test_http.Http.web(self)}/503")
        self.assertRaises(requests.ConnectionError, session.get, f"http://{test_http.Http.closed_port(self, False)}")
        self.assertEqual(self.fake.outcomes("shop"), [("failure", "http_503")] * 3 + [("failure", "connect")] * 3)

    def test_an_upload_outlasts_a_trip(self):
        fake, bodies, reports_at_backoff = self.fake, [], []

        class Web(test_http.Web):
            def do_PUT(self):
                bodies.append(self.rfile.read(5))
                self.path = "/200" if bodies[1:] else "/503"
                self.do_GET()

        class Recovering(Retry):
            def sleep(self, _response=None):
                reports_at_backoff.append(len(fake.outcomes("shop")))
                if fake.rejections("shop") == 2:
                    fake.close_breaker("shop")

        fake.open_after("shop", 1)
        session = self.session(Recovering(3, status_forcelist=[503]))
        response = session.put(f"http://{test_http.Http.web(self, Web)}", io.BytesIO(b"order"))
        self.assertEqual((response.status_code, bodies, reports_at_backoff), (200, [b"order"] * 2, [1, 1, 1]))
        self.assertEqual((type(response.raw.retries), len(response.raw.retries.history)), (Recovering, 3))
        self.assertEqual(fake.outcomes("shop"), [("failure", "http_503"), ("success", None)])

    def test_the_last_rejection_reaches_the_caller(self):
        url = f"http://{test_http.Http.closed_port(self, False)}"
        self.fake.open_after("shop", 1)
        for retry, rejections in (
            (3, 3),
            (3, 4),
            (0, 1),
            (Retry(connect=1), 2),
            (Retry(connect=False), 1),
            (Retry(None), 1001),
        ):
            before = self.fake.rejections("shop")
            with self.assertRaises(breakerd.Rejected) as caught:
                self.session(retry).post(url)
            self.assertIsInstance(caught.exception, requests.ConnectionError)
            self.assertEqual(self.fake.rejections("shop") - before, rejections)

    def test_backoff_after_a_rejection_stays_within_the_share_of_the_workers(self):
        def get(*_):
            self.assertRaises(breakerd.Rejected, self.session(Retry(1)).get, url)

        url = f"http://{test_http.Http.closed_port(self, False)}"
        self.fake.open_breaker("shop")
        for size, share in [(sizes.Size(8, sizes.SERVER), 6), (sizes.Size(4, sizes.SERVER, os.getpid(), 1), 3)] * 2:
            # Each backoff lasts until the next request has ended.
            with (
                mock.patch.object(sizes, "current", return_value=size),
                mock.patch.object(Retry, "sleep", side_effect=get) as sleep,
            ):
                get()
            self.assertEqual(sleep.call_count, share)

    def test_a_full_pool_and_an_operator_are_final(self):
        url = f"http://{test_http.Http.closed_port(self, False)}"
        for state, code in (("closed", "pool_full"), ("forced_open", "operator")):
            with mock.patch.object(
                self.fake, "ask", side_effect=breakerd.Rejected("shop", state, "", "own", None, code=code)
            ) as ask:
                self.assertRaises(breakerd.Rejected, self.session(3).get, url)
            ask.assert_called_once()

    def test_the_adapter_keeps_its_retries(self):
        adapter = BreakerAdapter(self.fake)
        adapter.max_retries = retry = Retry(4)
        self.assertIs(adapter.max_retries, retry)
        self.assertEqual(pickle.loads(pickle.dumps(adapter)).max_retries.total, 4)
