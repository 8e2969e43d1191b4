"""Reads the wait that a service asks for with `Retry-After`."""

import math
import time
from collections.abc import Iterator
from contextlib import suppress

from ..base import mistakes
from ..base.wire import RETRY_AFTER_PREFIX
from .causes import attribute, leaves


def wait_of(seconds: float | None) -> tuple[str, ...]:
    """Returns the wait as it follows the kind in a report, or nothing if it is not a positive number."""
    try:
        wait = float(seconds or 0)
    except TypeError, ValueError, OverflowError:
        mistakes.warn("retry_after", seconds, "the call is reported without a wait")
        return ()
    return (f"{RETRY_AFTER_PREFIX}{math.ceil(min(wait, SECONDS_MAX) * 1000)}",) if 0 < wait < math.inf else ()


def wait_in_headers(kind: str | None, headers: object) -> tuple[str, ...]:
    """Returns the wait in the headers of a response that failed with this kind."""
    return wait_of(_seconds(headers)) if kind in KINDS else ()


def wait_in_error(kind: str | None, error: BaseException) -> tuple[str, ...]:
    """Returns the wait in the response that an exception carries."""
    for headers in _carried_headers(error) if kind in KINDS else ():
        if wait := wait_in_headers(kind, headers):
            return wait
    return ()


def has_retry_after(ending: object) -> bool:
    """Returns whether a response or an exception has the header, whatever its value."""
    if isinstance(ending, BaseException):
        return any(map(is_in_headers, _carried_headers(ending)))
    return is_in_headers(attribute(ending, "headers"))


def is_in_headers(headers: object) -> bool:
    """Like `has_retry_after`, for the headers of a response."""
    return bool(_header(headers, "Retry-After"))


def has_wait(ending: object) -> bool:
    """Returns whether a response or an exception asks for a wait, whatever its status."""
    if isinstance(ending, BaseException):
        return bool(wait_in_error(KINDS[0], ending))
    return bool(wait_in_headers(KINDS[0], attribute(ending, "headers")))


def seconds_of(wait: tuple[str, ...]) -> float:
    """Returns the seconds of a report's wait, or zero."""
    return int(wait[0].removeprefix(RETRY_AFTER_PREFIX)) / 1e3 if wait else 0.0


def _carried_headers(error: BaseException) -> Iterator[object]:
    for cause in leaves(error):
        response = attribute(cause, "response")
        # botocore's responses are dicts.
        metadata = response.get("ResponseMetadata") if isinstance(response, dict) else None
        of_botocore = metadata.get("HTTPHeaders") if isinstance(metadata, dict) else None
        yield from (attribute(response, "headers"), attribute(cause, "headers"), of_botocore)


def _seconds(headers: object) -> float | None:
    """Reads seconds or a date. A date counts from the response's own, because clocks differ."""
    text = _header(headers, "Retry-After")
    with suppress(ValueError):
        return float(text)
    until = _date(text)
    return None if until is None else until - (_date(_header(headers, "Date")) or int(time.time()))


def _header(headers: object, name: str) -> str:
    with suppress(Exception):
        get = attribute(headers, "get")
        return str(get(name) or get(name.lower()) or "")
    return ""


def _date(text: str) -> int | None:
    # The module takes a tenth of this package's time to load, and HTTP clients have already loaded it.
    with suppress(ValueError, OverflowError, IndexError, ImportError, OSError):
        from email.utils import mktime_tz, parsedate_tz

        parsed = parsedate_tz(text)
        return None if parsed is None else mktime_tz(parsed)
    return None


KINDS = ("http_429", "http_503")
SECONDS_MAX = 86_400  # The agent applies a much lower cap.
