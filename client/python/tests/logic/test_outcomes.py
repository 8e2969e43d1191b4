"""What exceptions say about a service, as libraries really raise them."""

import concurrent.futures
import errno
import os
import socket
import subprocess
import unittest
import urllib.error
from contextlib import nullcontext, suppress
from email.message import Message
from types import SimpleNamespace
from typing import Any

import breakerd
from breakerd.outcome.outcomes import (
    ABANDONED,
    CANCELLED,
    FAILURE,
    HOST,
    IGNORED,
    SERVICE,
    SUCCESS,
    THROTTLED,
    TIMEOUT,
    Outcome,
    of_error,
)
from breakerd.permit import Call


def named(name: str, *bases: type, **fields: Any) -> Any:
    """An exception of some library."""
    return type(name, bases or (Exception,), fields)()


def raised(error: BaseException, cause: BaseException) -> BaseException:
    """Returns the exception chained to a cause."""
    try:
        raise error from cause
    except BaseException as found:
        return found


class Outcomes(unittest.TestCase):
    """One exception, one outcome."""

    def check(self, expected: dict[BaseException, Outcome]) -> None:
        for error, outcome in expected.items():
            with self.subTest(repr(error)):
                self.assertEqual(of_error(error), outcome)

    def test_exceptions_are_told_by_their_names(self) -> None:
        own_cause = KeyError()
        self.check(
            {
                named("HTTPBadGateway"): (FAILURE, "http_bad_gateway", SERVICE),
                ConnectionResetError(): (FAILURE, "connection_reset_error", SERVICE),
                raised(own_cause, own_cause): (FAILURE, "key_error", SERVICE),
                TimeoutError(): (TIMEOUT, None, SERVICE),
                subprocess.TimeoutExpired("x", 1): (TIMEOUT, None, SERVICE),
            }
        )

    def test_a_connection_that_nobody_takes_is_called_alike_by_all_libraries(self) -> None:
        refused = ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        several = OSError(f"Multiple exceptions: [Errno {errno.ECONNREFUSED}] ::1, [Errno {errno.ECONNREFUSED}] 127.0.0.1")
        self.check(
            {
                refused: (FAILURE, "connect", SERVICE),
                several: (FAILURE, "connect", SERVICE),
                raised(urllib.error.URLError(refused), refused): (FAILURE, "connect", SERVICE),
                raised(ConnectionError("wrapped"), refused): (FAILURE, "connect", SERVICE),
                # An application's own exception name is more specific.
                raised(named("PaymentsDown"), refused): (FAILURE, "payments_down", SERVICE),
                ConnectionError("Remote end closed connection"): (FAILURE, "connection_error", SERVICE),
            }
        )

    def test_faults_of_this_host_are_told_from_those_of_the_service(self) -> None:
        no_name = socket.gaierror(-2, "Name or service not known")
        no_route = OSError(errno.ENETUNREACH, "Network is unreachable")
        no_files = OSError(errno.EMFILE, "Too many open files")
        refused = ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        group = named("ExceptionGroup", exceptions=(no_route, no_route))
        mixed = named("ExceptionGroup", exceptions=(no_route, refused))
        self.check(
            {
                no_name: (FAILURE, "gaierror", HOST),
                raised(ConnectionError("wrapped"), raised(Exception(), no_name)): (FAILURE, "connection_error", HOST),
                no_route: (FAILURE, "connect", HOST),
                no_files: (FAILURE, "os_error", HOST),
                raised(OSError("All connection attempts failed"), group): (FAILURE, "connect", HOST),
                raised(OSError("All connection attempts failed"), mixed): (FAILURE, "connect", SERVICE),
            }
        )

    def test_the_fault_of_one_service_is_not_that_of_the_next(self) -> None:
        calls: list[Call] = []

        def first() -> None:
            raise socket.gaierror(-2, "Name or service not known")

        def second() -> None:
            raise BrokenPipeError

        def wrapped() -> None:
            try:
                first()
            except OSError:
                raise BrokenPipeError  # noqa: B904 (as libraries do it)

        for other, origin in ((second, SERVICE), (wrapped, HOST)):
            with suppress(BrokenPipeError):
                try:
                    first()
                except OSError:
                    with breakerd.Permit(calls.append):
                        other()
            with suppress(BrokenPipeError), breakerd.Permit(calls.append):
                try:
                    first()
                except OSError:
                    other()
            self.assertEqual([call[3] for call in calls], [origin, HOST])
            calls.clear()

    def test_a_status_that_an_exception_carries_counts(self) -> None:
        def answered(status: int) -> SimpleNamespace:
            return SimpleNamespace(status_code=status)

        url_error = urllib.error.HTTPError("http://x", 503, "Service Unavailable", Message(), None)
        self.addCleanup(url_error.close)
        self.check(
            {
                named("HTTPError", response=answered(500)): (FAILURE, "http_500", SERVICE),
                named("HTTPStatusError", response=answered(503)): (FAILURE, "http_503", SERVICE),
                named("HTTPStatusError", response=answered(404)): (IGNORED, "http_404", SERVICE),
                named("ClientResponseError", status=502): (FAILURE, "http_502", SERVICE),
                named("ClientResponseError", status=429): (THROTTLED, "http_429", SERVICE),
                named("ClientError", response={"ResponseMetadata": {"HTTPStatusCode": 503}}): (FAILURE, "http_503", SERVICE),
                url_error: (FAILURE, "http_503", SERVICE),
                # The answer arrived but was unusable.
                named("ContentTypeError", status=200): (FAILURE, "content_type_error", SERVICE),
                named("RequestException", response=None): (FAILURE, "request_exception", SERVICE),
                named("NotReadyError", response=property(lambda _: 1 / 0)): (FAILURE, "not_ready_error", SERVICE),
            }
        )

    def test_an_error_keeps_its_meaning_when_it_is_wrapped(self):
        def in_handler(inner):
            try:
                try:
                    raise inner
                except Exception:
                    raise RuntimeError from None
            except RuntimeError as error:
                return error

        wrappers = {
            "from": lambda inner: raised(RuntimeError(), inner),
            "with a status of its own": lambda inner: raised(named("HTTPException", status_code=502), inner),
            "in a handler": in_handler,
            "a group": lambda inner: named("ExceptionGroup", exceptions=(inner,)),
            "a wrapped group": lambda inner: raised(RuntimeError(), named("ExceptionGroup", exceptions=(inner, inner))),
            "retries": lambda inner: named("RetryError", last_attempt=SimpleNamespace(_exception=inner)),
        }
        meanings = [
            (lambda: breakerd.Rejected("other", "open", "", "own", None), (CANCELLED, None, SERVICE)),
            (lambda: named("HTTPError", code=304), (SUCCESS, None, SERVICE)),
            (lambda: named("HTTPError", code=404), (IGNORED, "http_404", SERVICE)),
            (lambda: named("HTTPError", code=503), (FAILURE, "http_503", SERVICE)),
            (lambda: named("ReadTimeout"), (TIMEOUT, None, SERVICE)),
        ]
        for name, wrap in wrappers.items():
            for inner, outcome in meanings:
                with self.subTest(name, inner=inner()):
                    self.assertEqual(of_error(wrap(inner())), outcome)

    def test_a_real_failure_is_not_hidden_by_another_exception(self):
        rejected = breakerd.Rejected("other", "open", "", "own", None)
        refused = ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")

        def create():
            raise KeyError

        def after_a_refusal():
            try:
                raise rejected
            except breakerd.Rejected:
                create()

        with self.assertRaises(KeyError) as caught:
            after_a_refusal()
        self.check(
            {
                caught.exception: (FAILURE, "key_error", SERVICE),
                named("ExceptionGroup", exceptions=(rejected, refused)): (FAILURE, "connect", SERVICE),
                raised(named("NotFound", status_code=404), refused): (FAILURE, "not_found", SERVICE),
            }
        )

    def test_statuses_of_grpc_count_as_in_other_languages(self) -> None:
        import grpc

        def error(code: grpc.StatusCode, text: str = "") -> Any:
            return named("RpcError", code=lambda _: code, __str__=lambda _: text)

        self.check(
            {
                error(grpc.StatusCode.UNAVAILABLE): (FAILURE, "grpc_14", SERVICE),
                error(grpc.StatusCode.UNAVAILABLE, "DNS resolution failed for payments"): (FAILURE, "grpc_14", HOST),
                error(grpc.StatusCode.UNAVAILABLE, "hostname lookup error: address lookup failed"): (FAILURE, "grpc_14", HOST),
                error(grpc.StatusCode.DEADLINE_EXCEEDED): (TIMEOUT, None, SERVICE),
                error(grpc.StatusCode.RESOURCE_EXHAUSTED): (THROTTLED, "grpc_8", SERVICE),
                error(grpc.StatusCode.NOT_FOUND): (IGNORED, "grpc_5", SERVICE),
                error(grpc.StatusCode.CANCELLED): (ABANDONED, None, SERVICE),
            }
        )

    def test_cancellations_and_exits_are_not_classified_as_failures(self) -> None:
        self.check(
            {
                concurrent.futures.CancelledError(): (ABANDONED, None, SERVICE),
                named("Timeout", BaseException): (TIMEOUT, None, SERVICE),
                KeyboardInterrupt(): (ABANDONED, None, SERVICE),
                SystemExit(1): (ABANDONED, None, SERVICE),
                GeneratorExit(): (CANCELLED, None, SERVICE),
                breakerd.Rejected("other", "open", "", "own", None): (CANCELLED, None, SERVICE),
            }
        )

    def test_a_failure_is_said_by_a_word_a_status_or_an_exception(self) -> None:
        refused = ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        for said, told in (
            ("http_503", (FAILURE, None, "http_503", SERVICE)),
            (503, (FAILURE, None, "http_503", SERVICE)),
            (refused, (FAILURE, None, "connect", SERVICE)),
            (TimeoutError(), (TIMEOUT, None, None, SERVICE)),
            ("two\nlines", (FAILURE, None, "twolines", SERVICE)),
            ("", (FAILURE, None, None, SERVICE)),
            ("ö" * 40, (FAILURE, None, "ö" * 32, SERVICE)),
            ("\ud800x", (FAILURE, None, "x", SERVICE)),
        ):
            calls: list[Call] = []
            permit = breakerd.Permit(calls.append)
            permit.failure(said)
            permit.success()
            self.assertEqual([call[:4] for call in calls], [told], "only the first word counts")

    def test_a_context_finds_out_by_itself(self) -> None:
        def leave(permit: breakerd.Permit, error: BaseException | None) -> None:
            with permit:
                if error:
                    raise error

        ways: list[tuple[BaseException | None, int]] = [(None, 0), (KeyError(), FAILURE), (TimeoutError(), TIMEOUT)]
        for error, outcome in ways:
            calls: list[Call] = []
            with self.assertRaises(type(error)) if error else nullcontext():
                leave(breakerd.Permit(calls.append), error)
            self.assertEqual([call[0] for call in calls], [outcome])
