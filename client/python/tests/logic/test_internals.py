"""Comparing the private names of an HTTP client with those that an adapter needs."""

import types
import unittest
from typing import TYPE_CHECKING
from unittest import mock

import httpx

from breakerd.balance.internals import first_difference
from breakerd.testing import FakeClient
from breakerd_httpx import BreakerTransport, guard

if TYPE_CHECKING:
    from http.client import HTTPMessage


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
