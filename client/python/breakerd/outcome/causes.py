"""Follows an exception to the exceptions that it wraps."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from ..rejected import Rejected
from . import guesses
from .codes import codes_of


def wrapped(error: BaseException) -> Iterator[BaseException]:
    """Yields the exception and those that it stands for, from the outside in. It stops at a group.

    An exception stands for its `__cause__`, for the last attempt of a retry library, and for the exception in whose
    handler it was raised. One that a function called by the handler raised is a new error, because the handler may have
    tried something else, unless it holds the handled exception or is a framework's control flow.
    """
    return _chain(error, _stands_for)


def causes(error: BaseException) -> Iterator[BaseException]:
    """Like `wrapped`, but also yields each exception that was being handled inside the call when the next was raised."""
    return _chain(error, lambda _, context: not guesses.was_there_before(context))


def explicit_causes(error: BaseException) -> Iterator[BaseException]:
    """Like `wrapped`, but without an exception that was only being handled, because the handler may have called again."""
    return _chain(error, _holds)


def rejection_in(error: BaseException) -> Rejected | None:
    """Returns the rejection that the exception is or stands for, if any."""
    return next((cause for cause in leaves(error) if isinstance(cause, Rejected)), None)


def is_control_flow(error: BaseException) -> bool:
    """Whether the exception is an instruction to a framework, such as Celery's `Retry`."""
    return "control_flow" in codes_of(error)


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


def attribute(thing: object, name: str) -> Any:
    """Returns an attribute, or None if it is missing or its property raises."""
    try:
        return getattr(thing, name, None)
    except Exception:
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
    """Returns the exception in an error of tenacity, retrying, urllib3 or an ORM, or in Celery's `Retry`."""
    attempt = attribute(error, "last_attempt")
    value = attribute(attempt, "value")
    found = (attribute(attempt, "_exception"), value[1] if isinstance(value, tuple) and value[1:] else None)
    named = (attribute(error, "reason"), attribute(error, "orig"), is_control_flow(error) and attribute(error, "exc"))
    return next((each for each in (*found, *named) if isinstance(each, BaseException)), None)


def _holds(error: BaseException, context: BaseException) -> bool:
    return any(each is context for each in (*error.args, *vars(error).values()))


def _stands_for(error: BaseException, context: BaseException) -> bool:
    if _holds(error, context):
        return True
    return not guesses.was_there_before(context) if is_control_flow(error) else guesses.is_raised_by_handler(error, context)


CAUSES_MAX = 10
GROUPS_MAX = 4  # Groups inside groups.
