"""An HTTP client whose private names differ is only guarded, and its errors keep their types."""

import importlib
import pickle
from unittest import mock

import requests
import urllib3

from breakerd.testing import FakeClient

from ..pods import for_each_client


def with_another_parameter(method):
    def changed(self, first=None, *, _added=None, **named):
        return method(self, *([] if first is None else [first]), **named)

    return changed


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
