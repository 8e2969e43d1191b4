"""Follows an exception to the exceptions that it wraps."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from opcode import opmap, opname
from types import FrameType
from typing import Any


def wrapped(error: BaseException) -> Iterator[BaseException]:
    """Yields the exception and those that it stands for, from the outside in. It stops at a group.

    An exception stands for its `__cause__`, for the last attempt of a retry library, and for the exception in whose
    handler it was raised. One that a function called by the handler raised is a new error: the handler may have tried
    something else.
    """
    return _chain(error, _is_raised_by_handler)


def causes(error: BaseException) -> Iterator[BaseException]:
    """Like `wrapped`, but also yields each exception that was being handled inside the call when the next was raised."""
    return _chain(error, lambda _, context: not _was_there_before(context))


def members(error: BaseException) -> tuple[BaseException, ...]:
    """Returns the exceptions of a group, or nothing for any other exception."""
    group = attribute(error, "exceptions")
    return tuple(each for each in group if isinstance(each, BaseException)) if isinstance(group, tuple) else ()


def leaves(error: BaseException, depth: int = 0) -> Iterator[BaseException]:
    """Yields what `wrapped` does, and the same for each member of a group."""
    for cause in wrapped(error):
        yield cause
        for member in members(cause) if depth < GROUPS_MAX else ():
            yield from leaves(member, depth + 1)


def stems_from(error: BaseException, is_it: Callable[[BaseException], bool], depth: int = 0) -> bool:
    """Returns whether the exception or one of its causes matches. In a group, every member must match."""
    for cause in causes(error):
        if is_it(cause):
            return True
        if group := members(cause):
            return depth < GROUPS_MAX and all(stems_from(member, is_it, depth + 1) for member in group)
    return False


def frames(error: BaseException) -> Iterator[FrameType]:
    """Yields the frames that an exception has passed through, ending with the one that raised it."""
    trace = error.__traceback__
    while trace is not None:
        yield trace.tb_frame
        trace = trace.tb_next


def is_raised_by_native_call(error: BaseException, method: str) -> bool:
    """Returns whether a function in C has raised the exception, in code that uses a method of this name."""
    trace = error.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    if trace is None or trace.tb_lasti < 0:
        return False
    code = trace.tb_frame.f_code
    return method in code.co_names and "CALL" in opname[code.co_code[trace.tb_lasti]]


def attribute(thing: object, name: str) -> Any:
    """Returns an attribute, or None if it is missing or its property raises."""
    with suppress(Exception):
        return getattr(thing, name, None)
    return None


def text_of(error: object) -> str:
    """Returns an exception's message, or nothing if its `__str__` raises."""
    with suppress(Exception):
        return str(error)
    return ""


def _chain(first: BaseException, follows: Callable[[BaseException, BaseException], bool]) -> Iterator[BaseException]:
    error: BaseException | None = first
    # An exception can be its own cause.
    for _ in range(CAUSES_MAX):
        if error is None:
            return
        yield error
        if members(error):
            return
        inner, context = error.__cause__, error.__context__
        inner = _last_attempt(error) if inner is None else inner
        error = context if inner is None and context is not None and follows(error, context) else inner


def _last_attempt(error: BaseException) -> BaseException | None:
    """Returns the exception in a `RetryError` of tenacity or retrying, in urllib3's `MaxRetryError`, or in an ORM's error."""
    attempt = attribute(error, "last_attempt")
    value = attribute(attempt, "value")
    found = (attribute(attempt, "_exception"), value[1] if isinstance(value, tuple) and value[1:] else None)
    named = (attribute(error, "reason"), attribute(error, "orig"))
    return next((each for each in (*found, *named) if isinstance(each, BaseException)), None)


def _is_raised_by_handler(error: BaseException, context: BaseException) -> bool:
    trace = error.__traceback__
    # A system error comes from an operation of its own.
    if trace is None or context.__traceback__ is None or (isinstance(error, OSError) and isinstance(error.errno, int)):
        return False
    while trace.tb_next is not None:
        trace = trace.tb_next
    if trace.tb_frame is not context.__traceback__.tb_frame or _was_there_before(context):
        return False
    # A function in C leaves no frame, so only the instruction tells its error from the handler's `raise`.
    return trace.tb_frame.f_code.co_code[trace.tb_lasti :].startswith(RAISE)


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


RAISE = bytes([opmap["RAISE_VARARGS"]])
CAUSES_MAX = 10
GROUPS_MAX = 4  # Groups inside groups.
