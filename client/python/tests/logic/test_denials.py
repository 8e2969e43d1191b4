"""Which errors the cache answers, where that is specific to Python. The conformance suite has the common rules."""

import asyncio
import functools
import sqlite3
import threading
import unittest
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NoReturn

import breakerd
from breakerd.testing import FakeClient


class OwnError(Exception):
    pass


class StatusError(Exception):
    def __init__(self, status: int) -> None:
        self.status = status


def throw(error: BaseException, cause: BaseException | None = None) -> NoReturn:
    raise error from cause


class CacheStage(unittest.TestCase):
    def setUp(self) -> None:
        self.client = FakeClient()
        self.client.cache_responses("pay", 600)
        self.pay = self.client.service("pay")

    def is_answered(self, work: Callable[[], object], **options: Any) -> bool:
        """Caches a result, and returns whether it answers the call. Otherwise the call must have evicted it."""
        plain = self.pay.policy_fallback(key=lambda _: "key", cache="shared")(lambda work: work())
        tested = self.pay.policy_fallback(key=lambda: "key", cache="shared", fallback=str, **options)(work)
        plain(lambda: "salaries")
        is_answered, is_kept = False, False
        with suppress(Exception):
            answer = tested()
            is_answered = (asyncio.run(answer) if asyncio.iscoroutine(answer) else answer).source == "cached"
        with suppress(ConnectionError):
            is_kept = plain(lambda: throw(ConnectionError())).source == "cached"
        self.assertEqual(is_kept, is_answered)
        return is_answered


class Denials(CacheStage):
    def test_a_later_failure_does_not_hide_a_denial(self) -> None:
        def with_backup(status: int) -> None:
            try:
                throw(StatusError(status))
            except StatusError:
                throw(ConnectionRefusedError())

        for status, expected in ((401, False), (403, False), (503, True)):
            self.assertEqual(self.is_answered(functools.partial(with_backup, status)), expected, status)

    def test_an_earlier_failure_does_not_explain_a_denial(self) -> None:
        def retry(first: Callable[[], object]) -> None:
            try:
                first()
            except ConnectionError, TimeoutError, breakerd.Rejected:
                raise OwnError  # noqa: B904 - The implicit context is the subject.

        self.client.open_breaker("backup")
        rejected = self.assertRaises(breakerd.Rejected)
        with rejected:
            self.client.service("backup").call(str)
        for error in (ConnectionError(), TimeoutError(), rejected.exception):
            self.assertFalse(self.is_answered(functools.partial(retry, functools.partial(throw, error))), error)
            self.assertFalse(self.is_answered(functools.partial(throw, PermissionError(), error)), error)
            self.assertFalse(self.is_answered(functools.partial(throw, StatusError(403), error)), error)
            self.assertTrue(self.is_answered(functools.partial(throw, OwnError(), error)), error)

    def test_each_member_of_a_group_must_be_a_failure_of_the_service(self) -> None:
        for member, expected in ((TimeoutError(), True), (OwnError(), False), (StatusError(403), False)):
            group = ExceptionGroup("calls", [ConnectionError(), member])
            self.assertEqual(self.is_answered(functools.partial(throw, group)), expected, member)

    def test_a_database_is_answered_only_if_it_has_failed(self) -> None:
        database_error = type("DatabaseError", (Exception,), {})
        for state, expected in (("53300", True), ("42501", False), (None, False)):
            error = type("OperationalError", (database_error,), {"sqlstate": state})("insufficient privileges")
            self.assertEqual(self.is_answered(functools.partial(throw, error)), expected, state)
        database = sqlite3.connect(":memory:")
        self.addCleanup(database.close)
        database.set_authorizer(lambda *_: sqlite3.SQLITE_DENY)
        self.assertFalse(self.is_answered(lambda: database.execute("select 1")))

    def test_classify_marks_an_error_also_in_an_inner_guard(self) -> None:
        work = functools.partial(throw, OwnError())
        self.assertFalse(self.is_answered(work, classify=lambda _: None))
        self.assertTrue(self.is_answered(work, classify=lambda _: "failure"))
        self.assertTrue(self.is_answered(self.pay.guard(lambda: throw(OwnError()), classify=lambda _: "failure")))
        self.assertFalse(self.is_answered(self.pay.guard(lambda: throw(OwnError()))))

    def test_a_result_does_not_hide_an_inner_guards_denial(self) -> None:
        def read(error: Exception) -> None:
            with suppress(Exception):
                self.pay.call(throw, error)

        self.assertFalse(self.is_answered(lambda: read(OwnError())))
        self.assertTrue(self.is_answered(lambda: read(ConnectionError())))

    def test_an_async_function_follows_the_same_rule(self) -> None:
        async def read(error: Exception) -> None:
            raise error

        self.assertFalse(self.is_answered(functools.partial(read, OwnError())))
        self.assertTrue(self.is_answered(functools.partial(read, ConnectionError())))

    def test_a_slower_success_does_not_undo_the_eviction(self) -> None:
        call = self.pay.policy_fallback(key=lambda _: "key")(lambda work: work())

        def deny() -> None:
            self.assertRaises(OwnError, call, lambda: throw(OwnError()))

        def overtaken() -> str:
            thread = threading.Thread(target=deny)
            thread.start()
            thread.join()
            return "salaries"

        self.assertEqual(call(overtaken).value, "salaries")
        self.client.open_breaker("pay")
        self.assertRaises(breakerd.Rejected, call, str)
