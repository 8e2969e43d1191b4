"""An HTTP client whose private names differ is only guarded, and its errors keep their types."""

import importlib
import pickle
import types
import unittest
from typing import TYPE_CHECKING
from unittest import mock

import httpx
import requests
import urllib3

from breakerd.balance.internals import first_difference
from breakerd.testing import FakeClient
from breakerd_httpx import BreakerTransport, guard

from ..pods import for_each_client

if TYPE_CHECKING:
    from http.client import HTTPMessage


def with_another_parameter(method):
    def changed(self, first=None, *, _added=None, **named):
        return method(self, *([] if first is None else [first]), **named)

    return changed


class Differences(unittest.TestCase):
    def test_names_and_parameters_are_compared(self):
        owner = types.SimpleNamespace(two=lambda a, b=0: a + b, wrapper=lambda *_, **__: None, value=1)
        for need in ("value", "two(a, b)", "two(a, ...)", "wrapper(x, y)", "two.__name__"):
            self.assertIsNone(first_difference(owner, need))
        for need in ("other", "value()", "two(a)", "two(a, c)", "two(a, b, c)", "two(b, ...)", "two.other"):
            self.assertEqual(first_difference(owner, "value", need), need)

    def test_a_type_may_be_imported_only_for_type_checkers(self):
        def send(headers: HTTPMessage):
            return headers

        self.assertIsNone(first_difference(types.SimpleNamespace(send=send), "send(headers)"))

    def test_an_httpx_client_without_its_transports_is_refused_at_once(self):
        del (http := httpx.Client())._mounts
        self.assertRaisesRegex(TypeError, "_mounts", guard, http, FakeClient())
        with mock.patch.object(httpx.Client, "_transport_for_url", None):
            self.assertRaisesRegex(TypeError, "_transport_for_url", BreakerTransport, FakeClient())


class Internals:
    def changes(self):
        if self.library is requests:
            return [(urllib3.HTTPConnectionPool, "_get_conn"), (urllib3.connection.HTTPConnection, "_new_conn")]
        core, prefix = importlib.import_module(self.library.__name__.replace("httpx", "httpcore")), "Async" * self.is_async
        pool, connection = getattr(core, f"{prefix}ConnectionPool"), getattr(core, f"{prefix}HTTPConnection")
        return [(pool, "_assign_requests_to_connections"), (connection, "_connect")]

    def test_another_signature_is_logged_once_and_only_guarded(self):
        for owner, name in self.changes():
            http = self.caller(fake := FakeClient())
            with (
                mock.patch.object(owner, name, with_another_parameter(getattr(owner, name))),
                self.assertLogs("breakerd") as logs,
            ):
                self.assertEqual(len(set(self.connections(http, 500, 500))), 1)
            self.assertEqual([name in line for line in logs.output], [True])
            self.assertEqual(len(fake.outcomes(self.name)), 2)

    def test_errors_pickle_as_without_the_option(self):
        def copied(balance):
            with self.assertRaises(Exception) as caught:
                self.get(self.caller(balance=balance), origin="http://api.test")
            copy = pickle.loads(pickle.dumps(caught.exception))
            return type(copy), [type(each) for each in copy.args]

        self.pods.answer = ["127.0.0.5"]
        self.assertEqual(copied(True), copied(False))
        if not self.is_async:
            self.patch("socket.socket", connect=mock.Mock(side_effect=TimeoutError))
            self.assertEqual(copied(True), copied(False))
            self.assertEqual(copied(True)[0].__name__, "ConnectTimeout")


globals().update(for_each_client(Internals, is_http2=[False]))
