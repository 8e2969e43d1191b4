"""Classifies exceptions and answers as outcomes.

Libraries and applications wrap errors in their own exception types. An exception is therefore classified by the
innermost cause that is a rejection, has a code in the error table, carries a status, or is a timeout.
"""

import errno
import re
import socket
from contextlib import suppress
from typing import Any

from ..base.wire import CLASSES_BYTES_MAX, CLASSES_MAX
from ..rejected import Rejected
from . import guesses
from .causes import GROUPS_MAX, attribute, causes, is_control_flow, leaves, members, stems_from, text_of, wrapped
from .codes import ALIASES_BY_KIND, RULE_BY_CODE, codes_of, is_of_type, of_code, type_names
from .databases import MALFORMED, code_of
from .marks import mark_of
from .responses import is_response
from .results import ABANDONED, CANCELLED, FAILURE, HOST, IGNORED, POOL_TIMEOUT, SERVICE, SUCCESS, THROTTLED, TIMEOUT, Outcome


def of_error(error: BaseException, depth: int = 0) -> Outcome:
    """Returns the outcome of a call that raised this exception."""
    if isinstance(error, GeneratorExit):
        return NOT_MADE
    if is_interruption(error) and not members(error):
        # The agent decides whether a cancelled call took too long. The timers of gevent and eventlet say so themselves.
        return TIMED_OUT if _is_timeout(error) else (ABANDONED, None, SERVICE)
    outcome: Outcome | None = None
    has_network_error = False
    for cause in wrapped(error):
        if isinstance(cause, Rejected):
            return _of_hidden_failure(cause, depth) or NOT_MADE
        if is_control_flow(cause):
            return _of_reason(cause, depth)
        if _is_goaway(cause):
            return ABANDONED, None, SERVICE
        if "invalid_request" in codes_of(cause) and not has_network_error:
            return NOT_MADE
        if "no_credentials" in codes_of(cause):
            # Its cause is the search for credentials, which has not reached the service.
            return *of_code("no_credentials"), SERVICE
        if outcome == POOL_TIMED_OUT and _is_timeout(cause):
            continue
        if outcome == POOL_TIMED_OUT and _is_network_error(cause):
            outcome = _of_code(error, cause, "connect")
        has_network_error |= _is_network_error(cause)
        if (group := members(cause)) and depth < GROUPS_MAX:
            outcomes = [of_error(member, depth + 1) for member in group]
            worst = min(outcomes, key=lambda each: SEVERITY.index(each[0]))
            if worst[0] == ABANDONED and NOT_MADE in outcomes:
                # A rejection has cancelled the other calls.
                return NOT_MADE
            # A plain failure is named after the wrapper.
            if cause is error or worst[0] != FAILURE or any(map(_of_carried_status, group)):
                return worst
        elif (code := code_of(cause)) is not None:
            coded = _of_code(error, cause, code)
            # A driver reports the caller's timer as a cancelled query.
            if outcome != TIMED_OUT or coded[0] != ABANDONED:
                outcome = coded
        elif (status := _of_carried_status(cause)) is not None:
            outcome = status
        elif _is_timeout(cause):
            outcome = TIMED_OUT
        elif outcome and outcome != TIMED_OUT and outcome[1] != "connect" and _is_network_error(cause):
            # No response arrived, whatever status a wrapper has made of that.
            outcome = None
    return outcome or (FAILURE, kind_of(error), HOST if _is_own_fault(error) else SERVICE)


def as_reported(error: BaseException) -> Outcome:
    """Returns the outcome of an exception that has left its guard, whose `classify` may have decided it."""
    marks = filter(None, map(mark_of, wrapped(error)))
    return next((mark.outcome for mark in marks if mark.outcome), None) or of_error(error)


def is_unserved(error: BaseException) -> bool:
    """Whether an exception that has left its guard calls for a retry or a fallback."""
    is_callers = any(mark.is_callers for mark in map(mark_of, wrapped(error)) if mark)
    has_failed = as_reported(error)[0] in FAILURES or any(map(_is_goaway, leaves(error)))
    return isinstance(error, Exception) and not is_callers and not is_control_flow(error) and has_failed


def _of_code(error: BaseException, cause: BaseException, code: str) -> Outcome:
    result, kind = (IGNORED, "sql_08p01") if code == MALFORMED else of_code(code) if code else (FAILURE, kind_of(error))
    if result not in (FAILURE, IGNORED, THROTTLED) and kind != POOL_TIMEOUT:
        return result, None, SERVICE
    is_own = result == FAILURE and (_is_own_fault(error) or _names_own_fault(text_of(cause).partition("\n")[0]))
    return result, kind, HOST if is_own else SERVICE


def _of_reason(instruction: BaseException, depth: int) -> Outcome:
    """Classifies control flow by its reason: an error of the service, or any raised exception that it was given."""
    _, *reasons = wrapped(instruction)
    if not reasons or depth >= GROUPS_MAX:
        return NOT_MADE
    reason = reasons[0]
    is_given = any(reason is each for each in (instruction.__cause__, *vars(instruction).values()))
    counts = (is_given and reason.__traceback__ is not None) or any(map(_is_remote, leaves(reason)))
    return of_error(reason, depth + 1) if counts else NOT_MADE


def _of_hidden_failure(rejected: Rejected, depth: int) -> Outcome | None:
    """Returns the call's own failure, if it was handling that when another service rejected it."""
    earlier = list(causes(rejected))[1:]
    if depth >= GROUPS_MAX or any(map(mark_of, earlier)) or not any(map(_is_remote, earlier)):
        return None
    outcome = of_error(earlier[0], depth + 1)
    return outcome if outcome[0] in FAILURES else None


def of_body_error(error: BaseException, resource: object) -> Outcome | None:
    """Classifies an exception from a `with` body that uses the service's `resource`. None if it is the caller's own.

    It is the service's if it carries a status, is a timeout, a network error or a database's, or comes from the resource's
    library. So is a cancellation, if it has interrupted that library.
    """
    outcome, package = of_error(error), _package(type(resource))

    def is_of_service(cause: BaseException) -> bool:
        if guesses.is_from_method_of(cause, resource):
            return True
        if is_interruption(cause):
            return resource is None or guesses.is_from_package(cause, package)
        return _is_remote(cause) or (package is not None and package == _package(type(cause)))

    return outcome if outcome != NOT_MADE and any(map(is_of_service, leaves(error))) else None


def classes_of(error: BaseException, kind: str | None = None) -> tuple[str, ...]:
    """Returns the names that a policy's lists may match besides `kind`: the classes of each wrapped exception."""
    statuses = (f"http_{status}" for cause in leaves(error) if kind == "http_429" and (status := _carried_status(cause)))
    classes = (name for cause in leaves(error) for name in _names(type(cause)))
    aliases = ALIASES_BY_KIND.get(kind or "", ())
    names = dict.fromkeys(
        name for name in (*statuses, kind_of(error), *aliases, *classes) if name.isidentifier() and name != kind
    )
    found, size = [], 0
    for name in list(names)[:CLASSES_MAX]:
        size += len(name.encode()) + 1
        if size <= CLASSES_BYTES_MAX:
            found.append(name)
    return tuple(found)


def of_answer(answer: object) -> Outcome:
    """Classifies an HTTP response by its status. Any other answer is a success."""
    status = status_of(answer)
    return GOOD if status is None else of_status(status)


def status_of(answer: object) -> int | None:
    """Returns the status of an HTTP response, or None for any other answer."""
    return _http_status(answer, "status_code", "status") if is_response(answer) else None


def of_status(status: int) -> Outcome:
    """Classifies an HTTP status. Client errors (4xx other than 429) are ignored."""
    if status >= 500:
        return FAILURE, f"http_{status}", SERVICE
    if status == 429:
        return THROTTLED, "http_429", SERVICE
    return (IGNORED, f"http_{int(status)}", SERVICE) if status >= 400 else GOOD


def is_ignored_status(result: int, kind: str | None) -> bool:
    """Whether a kind is only for a policy that lists this status by its number."""
    return is_negative(result, kind) and kind is not None and kind.startswith(("http_", "grpc_"))


def is_negative(result: int | None, kind: str | None) -> bool:
    """Whether an outcome is an answer such as "forbidden" or "not found", which outdates a cached result."""
    return result == IGNORED and kind != "http_408"


def is_stream(status: int, headers: object) -> bool:
    """Whether a response is an upgrade, or has a media type that is used for open-ended streams."""
    get = attribute(headers, "get")
    return status == 101 or (callable(get) and is_stream_type(get("content-type")))


def is_stream_type(media_type: object) -> bool:
    """Whether the value of `Content-Type` or `Accept` names an open-ended stream."""
    return isinstance(media_type, str) and media_type.partition(";")[0].strip().lower() in STREAM_TYPES


def of_grpc(code: int, text: str = "") -> Outcome:
    """Classifies a gRPC status. `text` is the library's error message."""
    if guesses.is_unsent_grpc_request(text):
        return NOT_MADE
    if code in GRPC_FAILURES:
        return FAILURE, f"grpc_{code}", HOST if _names_own_fault(text) else SERVICE
    if code == 8:
        return (IGNORED, None, SERVICE) if guesses.is_oversized_grpc_message(text) else (THROTTLED, "grpc_8", SERVICE)
    return {0: GOOD, 1: (ABANDONED, None, SERVICE), 4: TIMED_OUT}.get(code, (IGNORED, f"grpc_{code}", SERVICE))


def of_grpc_call(call: Any) -> Outcome:
    """Classifies a gRPC call that has ended. A guarded channel marks those that it has not sent."""
    if attribute(call, "_is_unsent") is True:
        return NOT_MADE
    return (ABANDONED, None, SERVICE) if call.cancelled() else of_grpc(grpc_code(call) or 0, str(call))


def grpc_code(thing: object) -> int | None:
    """Returns the status code of a `grpc` exception or call, or None for other objects."""
    code = attribute(thing, "code")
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


def _names(kind: type) -> tuple[str, ...]:
    """Returns the names of a class and its base classes."""
    names = tuple(ancestor.__name__ for ancestor in kind.__mro__ if ancestor is not object)
    # urllib3 derives a refused connection and a failed name lookup from its `ConnectTimeoutError`.
    is_unconnected = "urllib3.NewConnectionError" in type_names(kind)
    return tuple(name for name in names if name not in ("ConnectTimeoutError", "TimeoutError")) if is_unconnected else names


def _names_own_fault(text: str) -> bool:
    return any(fault in text for fault in OWN_FAULTS_IN_WORDS)


def _is_timeout(error: BaseException) -> bool:
    return isinstance(error, TimeoutError) or guesses.is_named_timeout(_names(type(error)))


def _is_goaway(error: BaseException) -> bool:
    """Whether httpx has dropped the call because a healthy server retires its HTTP/2 connection."""
    if not is_of_type(error, "httpx.TransportError"):
        return False
    if (text := text_of(error)).startswith("<ConnectionTerminated"):
        return "error_code:0," in text
    return guesses.has_lost_goaway(error)


def of_remote(error: BaseException) -> Outcome | None:
    """Classifies one exception, without its causes, if it has a code or a status, or is a timeout or a network error."""
    if code := code_of(error):
        return _of_code(error, error, code)
    if status := _of_carried_status(error):
        return status
    if _is_timeout(error):
        return TIMED_OUT
    return (FAILURE, "connect", SERVICE) if _is_network_error(error) or _is_errno(error, OWN_FAULTS) else None


def _is_remote(error: BaseException) -> bool:
    return bool(_is_network_error(error) or _is_timeout(error) or _of_carried_status(error)) or code_of(error) is not None


def is_interruption(error: BaseException) -> bool:
    """Whether the exception cancels its caller, and is not an error of the call."""
    return not isinstance(error, Exception) or is_of_type(error, "concurrent.CancelledError")


def is_lost_connection(error: BaseException) -> bool:
    """Whether the connection has failed, as opposed to a timeout, a cancellation or an error in decoding."""
    is_of_connection = any(_is_network_error(cause) or isinstance(cause, OSError) for cause in wrapped(error))
    is_cut_off = any(is_of_type(cause, "aiohttp.TransferEncodingError") for cause in wrapped(error))
    return (is_of_connection or is_cut_off) and of_error(error)[0] == FAILURE


def is_callers_deadline(error: BaseException, took_us: int) -> bool:
    """Whether a time limit that began before the call has ended it: a task's, or a timer of gevent or eventlet."""
    if any(is_of_type(cause, "billiard.SoftTimeLimitExceeded") for cause in wrapped(error)):
        return True
    seconds = attribute(error, "seconds") if is_interruption(error) else None
    return isinstance(seconds, int | float) and seconds * 1e6 > took_us + TIMER_SLACK_US


def _is_network_error(error: BaseException) -> bool:
    return isinstance(error, (ConnectionError, socket.gaierror)) or _is_errno(error, UNREACHED) or "network" in codes_of(error)


def _package(kind: type) -> str | None:
    """Returns the top-level package that defines a class, unless that says nothing about its origin."""
    package = str(kind.__module__).partition(".")[0]
    return None if package in ("builtins", "__main__") else package


def _of_carried_status(error: BaseException) -> Outcome | None:
    if (code := grpc_code(error)) is not None:
        return of_grpc(code, text_of(error))
    response = attribute(error, "response")
    details = response.get("Error") if isinstance(response, dict) else None
    if isinstance(details, dict) and (rule := RULE_BY_CODE.get(f"aws_{details.get('Code')}")):
        return *rule, SERVICE
    status = _carried_status(error)
    return None if status is None else of_status(status)


def _carried_status(error: BaseException) -> int | None:
    response = attribute(error, "response")
    if "http_response" in codes_of(error):
        # A web framework's redirect or abort is a response, whatever its status.
        return _http_status(response, "status_code") or _http_status(error, "status_code", "code")
    if response is None:
        # A retry library that gave up on a status keeps the last response.
        response = attribute(attribute(error, "last_attempt"), "_result")
    if isinstance(response, dict):
        # botocore's responses are dicts.
        response = response.get("ResponseMetadata")
        status = response.get("HTTPStatusCode") if isinstance(response, dict) else None
    else:
        status = _http_status(response, "status_code", "status")
        status = status or _http_status(error, "status_code", "status") or _status_in_code(error)
    # An exception in spite of a 2xx status is about something else, such as an answer that cannot be read.
    return status if isinstance(status, int) and status >= 300 else None


def _status_in_code(error: BaseException) -> int | None:
    """Returns `code` if it is likely to be a response's status. aiohttp's parser gives its own errors the code 400."""
    code = None if is_of_type(error, "aiohttp.HttpProcessingError") else _http_status(error, "code")
    return code if code is not None and (code >= 400 or code == 304) else None


def _http_status(thing: object, *names: str) -> int | None:
    for name in names:
        status = attribute(thing, name)
        if isinstance(status, int) and 100 <= status <= 599:
            return int(status)
    return None


def kind_of(error: BaseException) -> str:
    """Returns the exception's name in snake case, or `connect` for a generic failure to connect."""
    words = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", type(error).__name__).lower()
    return "connect" if words in SAY_CONNECT and stems_from(error, _is_unreached) else words


def _is_own_fault(error: BaseException) -> bool:
    """Whether this host is to blame, and not the service."""
    return stems_from(error, lambda cause: isinstance(cause, socket.gaierror) or _is_errno(cause, OWN_FAULTS))


def _is_unreached(error: BaseException) -> bool:
    return _is_errno(error, UNREACHED)


def _is_errno(error: BaseException, numbers: tuple[int, ...]) -> bool:
    if not isinstance(error, OSError):
        return False
    if error.errno is not None:
        return error.errno in numbers
    # Where several addresses were tried, asyncio has the numbers in its text only.
    found = re.findall(r"\[Errno (\d+)\]", text_of(error))
    return bool(found) and all(int(number) in numbers for number in found)


TIMER_SLACK_US = 2_000  # A timer may fire this early.
GOOD: Outcome = (SUCCESS, None, SERVICE)
NOT_MADE: Outcome = (CANCELLED, None, SERVICE)
TIMED_OUT: Outcome = (TIMEOUT, None, SERVICE)
POOL_TIMED_OUT: Outcome = (TIMEOUT, POOL_TIMEOUT, SERVICE)
FAILURES = (FAILURE, TIMEOUT, THROTTLED)
SEVERITY = (*FAILURES, ABANDONED, IGNORED, SUCCESS, CANCELLED)  # The first of these decides for a group.
STREAM_TYPES = ("text/event-stream", "application/x-ndjson", "multipart/x-mixed-replace")
GRPC_FAILURES = (2, 13, 14, 15)  # UNKNOWN, INTERNAL, UNAVAILABLE, DATA_LOSS
# Out of sockets, no address, no network, no route.
OWN_FAULTS = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL, errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTUNREACH)
OWN_FAULTS_IN_WORDS = (
    "DNS resolution failed",
    "address lookup failed",
    "could not translate host name",
    "failed to resolve host",
    "Unknown MySQL server host",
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
