"""Classifies exceptions and answers as outcomes.

Libraries wrap the same few system errors in their own exception types. An exception is therefore classified by the
status it carries, by `Timeout` in its name, and by its causes.
"""

from __future__ import annotations

import errno
import re
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from .rejected import Rejected

Outcome = tuple[int, str | None, int]  # How the call went, the kind of failure, whose fault it is.

SUCCESS, FAILURE, TIMEOUT, THROTTLED, IGNORED, CANCELLED, ABANDONED = range(7)
SERVICE, HOST = range(2)


def of_error(error: BaseException) -> Outcome:
    """Returns the outcome of a call that raised this exception."""
    if isinstance(error, (Rejected, GeneratorExit)):
        return CANCELLED, None, SERVICE
    names = [ancestor.__name__ for ancestor in type(error).__mro__]
    if not isinstance(error, Exception) or "CancelledError" in names:
        # Cancellation, exit or an outer time limit ended the call. The agent decides whether it took too long.
        return ABANDONED, None, SERVICE
    if (outcome := _of_carried_status(error)) is not None:
        return outcome
    if any("Timeout" in name for name in names):
        return TIMEOUT, None, SERVICE
    return FAILURE, _kind(error), HOST if _is_own_fault(error) else SERVICE


def of_answer(answer: object) -> Outcome:
    """Classifies an answer by its HTTP status. An answer without one is a success."""
    status = _http_status(answer, "status_code", "status")
    return GOOD if status is None else of_status(status)


def of_status(status: int) -> Outcome:
    """Classifies an HTTP status. Client errors (4xx other than 429) are ignored."""
    if status >= 500:
        return FAILURE, f"http_{status}", SERVICE
    if status == 429:
        return THROTTLED, "http_429", SERVICE
    return (IGNORED, None, SERVICE) if status >= 400 else GOOD


def of_grpc(code: int, text: str = "") -> Outcome:
    """Classifies a gRPC status. `text` is the library's error message."""
    if code in GRPC_FAILURES:
        return FAILURE, f"grpc_{code}", HOST if any(fault in text for fault in OWN_FAULTS_IN_WORDS) else SERVICE
    if code == 8:
        return THROTTLED, "grpc_8", SERVICE
    return {0: SUCCESS, 1: ABANDONED, 4: TIMEOUT}.get(code, IGNORED), None, SERVICE


def grpc_code(thing: object) -> int | None:
    """Returns the status code of a `grpc` exception or call, or None for other objects."""
    code = _attribute(thing, "code")
    if not callable(code):
        return None
    with suppress(Exception):
        status = code()
        if hasattr(status, "send"):
            # The call has ended, so its coroutine completes without waiting.
            try:
                status.send(None)
                status.close()
            except StopIteration as done:
                status = done.value
        number = status.value[0]
        return number if isinstance(number, int) else None
    return None


def _of_carried_status(error: Exception) -> Outcome | None:
    if (code := grpc_code(error)) is not None:
        return of_grpc(code, str(error))
    response = _attribute(error, "response")
    if isinstance(response, dict):
        # botocore's responses are dicts.
        response = response.get("ResponseMetadata")
        status = response.get("HTTPStatusCode") if isinstance(response, dict) else None
    else:
        status = _http_status(response, "status_code", "status")
        status = status or _http_status(error, "status_code", "status", "code")
    # An exception in spite of a good status is about something else, such as an answer that cannot be read.
    return of_status(status) if isinstance(status, int) and status >= 400 else None


def _http_status(thing: object, *names: str) -> int | None:
    for name in names:
        status = _attribute(thing, name)
        if isinstance(status, int) and 100 <= status <= 599:
            return int(status)
    return None


def _attribute(thing: object, name: str) -> Any:
    """Returns an attribute, or None if it is missing or its property raises."""
    with suppress(Exception):
        return getattr(thing, name, None)
    return None


def _kind(error: Exception) -> str:
    """Returns the exception's name in snake case, or `connect` for a generic failure to connect."""
    words = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", type(error).__name__).lower()
    return "connect" if words in SAY_CONNECT and _stems_from(error, _is_unreached) else words


def _is_own_fault(error: BaseException) -> bool:
    """Whether this host is to blame, and not the service."""
    return _stems_from(error, lambda cause: isinstance(cause, socket.gaierror) or _is_errno(cause, OWN_FAULTS))


def _is_unreached(error: BaseException) -> bool:
    return _is_errno(error, UNREACHED)


def _is_errno(error: BaseException, numbers: tuple[int, ...]) -> bool:
    if not isinstance(error, OSError):
        return False
    if error.errno is not None:
        return error.errno in numbers
    # Where several addresses were tried, asyncio has the numbers in its text only.
    found = re.findall(r"\[Errno (\d+)\]", str(error))
    return bool(found) and all(int(number) in numbers for number in found)


def _stems_from(error: BaseException, is_it: Callable[[BaseException], bool]) -> bool:
    """Returns whether the exception or one of its causes matches. In a group, every member must match."""
    for cause in _causes(error):
        if is_it(cause):
            return True
        group = getattr(cause, "exceptions", None)
        if isinstance(group, tuple) and group:
            return all(isinstance(each, BaseException) and _stems_from(each, is_it) for each in group)
    return False


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    # An exception can be its own cause.
    for _ in range(CAUSES_MAX):
        if error is None:
            return
        yield error
        context = error.__context__
        error = error.__cause__ or (None if context and _was_there_before(context) else context)


def _was_there_before(context: BaseException) -> bool:
    """Returns whether the caller was already handling `context` when it made the call, as in a fallback.

    In that case the frame that caught it is still running and has reached a later line.
    """
    caught, frame = context.__traceback__, sys._getframe()
    while caught and frame.f_back:
        frame = frame.f_back
        if frame is caught.tb_frame:
            return caught.tb_lineno < frame.f_lineno
    return False


GOOD: Outcome = (SUCCESS, None, SERVICE)
GRPC_FAILURES = (2, 13, 14, 15)  # UNKNOWN, INTERNAL, UNAVAILABLE, DATA_LOSS

CAUSES_MAX = 10
# Out of sockets, no address, no network, no route.
OWN_FAULTS = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL, errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTUNREACH)
OWN_FAULTS_IN_WORDS = (
    "DNS resolution failed",
    "address lookup failed",
    "Too many open files",
    "Cannot assign requested address",
    "Network is down",
    "Network is unreachable",
    "No route to host",
)
UNREACHED = (errno.ECONNREFUSED, errno.EHOSTDOWN, errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTUNREACH)
# Generic exception names that become `connect`. Specific ones, such as `connection_reset_error`, are kept.
SAY_CONNECT = (
    "client_connector_error",
    "connect_error",
    "connection_error",
    "connection_refused_error",
    "max_retry_error",
    "new_connection_error",
    "os_error",
    "url_error",
)
