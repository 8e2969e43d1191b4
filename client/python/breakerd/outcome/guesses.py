"""Deprecated: heuristics that read class names, messages and tracebacks.

Each keeps a released and documented result that no type or code can give. Do not extend them: add a type to
`tests/data/errors.json`, or let the application use `classify`.
"""

import functools
import re
import sys
from collections.abc import Iterable, Iterator
from opcode import opmap, opname
from types import FrameType, TracebackType


def is_named_timeout(names: Iterable[str]) -> bool:
    """Whether the name of an exception's class, or of a base class, says that it is a timeout."""
    return any("Timeout" in name for name in names)


def is_named_response(kind: type) -> bool:
    """Whether a class without the interface of a response is named like one."""
    return any(base.__name__.endswith(("Response", "Resp", "Reply", "Result", "Answer")) for base in kind.__mro__)


def is_raised_by_handler(error: BaseException, context: BaseException) -> bool:
    """Whether a `raise` in the handler of `context` raised the exception, and not a function that the handler called."""
    trace = _last(error)
    # A system error comes from an operation of its own.
    if trace is None or context.__traceback__ is None or (isinstance(error, OSError) and isinstance(error.errno, int)):
        return False
    if trace.tb_frame is not context.__traceback__.tb_frame or was_there_before(context):
        return False
    # A function in C leaves no frame, so only the instruction tells its error from the handler's `raise`.
    return trace.tb_frame.f_code.co_code[trace.tb_lasti :].startswith(bytes([opmap["RAISE_VARARGS"]]))


def was_there_before(context: BaseException) -> bool:
    """Whether the caller was already handling `context` when it made the call, as in a fallback.

    In that case the frame that caught it is still running and has reached a later line.
    """
    caught, frame = context.__traceback__, sys._getframe()
    while caught and frame.f_back:
        frame = frame.f_back
        if frame is caught.tb_frame:
            return caught.tb_lineno < frame.f_lineno
    return False


def is_from_method_of(error: BaseException, resource: object) -> bool:
    """Whether the exception has passed through a method of the object."""
    methods = (frame for frame in _frames(error) if frame.f_code.co_varnames[:1] == ("self",))
    return any(frame.f_locals.get("self", methods) is resource for frame in methods)


def is_from_package(error: BaseException, package: str | None) -> bool:
    """Whether the exception has passed through a top-level package."""
    return any(_module(frame).partition(".")[0] == package for frame in _frames(error))


def has_lost_goaway(error: BaseException) -> bool:
    """Whether httpcore has lost a `GOAWAY`, as it does if a response follows the frame in the same read.

    One call then fails with a local protocol error, and the others with a lost connection. The protocol's state is closed,
    although httpcore has not closed the connection.
    """

    def state(frame: FrameType, *path: str) -> object:
        return functools.reduce(lambda thing, name: getattr(thing, name, None), path, frame.f_locals.get("self"))

    return type(error).__name__ in ("LocalProtocolError", "RemoteProtocolError", "ReadError", "WriteError") and any(
        state(frame, "_h2_state", "state_machine", "state", "name") == "CLOSED" != state(frame, "_state", "name")
        for frame in _frames(error.__cause__ or error)
        if re.fullmatch(r"httpcore2?\._a?sync\.http2", _module(frame))
    )


def is_bad_value(error: BaseException, message: str) -> bool:
    """Whether a built-in exception says that a driver cannot convert a value."""
    trace = _last(error)
    if type(error) in (IndexError, KeyError):
        # psycopg2 is in C, and leaves no frame.
        if trace is None or trace.tb_lasti < 0:
            return False
        code = trace.tb_frame.f_code
        return "execute" in code.co_names and "CALL" in opname[code.co_code[trace.tb_lasti]]
    if type(error) not in (AttributeError, RecursionError, TypeError, UnicodeDecodeError, ValueError):
        return False
    return bool((trace and _module(trace.tb_frame).startswith(CONVERTERS)) or BAD_VALUE.search(message))


def is_malformed_statement(message: str) -> bool:
    """Whether a protocol violation is PostgreSQL's answer to wrong parameters or a NUL, and not PgBouncer's lost server."""
    return any(text in message for text in ("bind message", " in message", "invalid message format"))


def is_unsent_grpc_request(message: str) -> bool:
    """Whether the caller's iterator or serializer has failed. gRPC gives that the status of a server's error."""
    return 'details = "Exception iterating requests!"' in message or 'details = "Exception serializing request!"' in message


def is_oversized_grpc_message(message: str) -> bool:
    """Whether a message has exceeded a size limit. gRPC gives that the status of an exhausted quota."""
    return "message larger than max" in message or "message after decompression larger than max" in message


def code_in_message(message: str) -> str | None:
    """Returns the code for an error of a driver that gives none, such as libpq while it connects."""
    return next((code for pattern, code in MESSAGES.items() if re.search(pattern, message, re.IGNORECASE)), None)


def _frames(error: BaseException) -> Iterator[FrameType]:
    trace = error.__traceback__
    while trace is not None:
        yield trace.tb_frame
        trace = trace.tb_next


def _last(error: BaseException) -> TracebackType | None:
    trace = error.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    return trace


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


CONVERTERS = (
    "django.db.models.",
    "json.encoder",
    "psycopg._queries",
    "pymysql.cursors",
    "redis._parsers.encoders",
    "redis.commands.",
    "sqlalchemy.sql.",
)
BAD_VALUE = re.compile(
    r"cannot contain NUL|^not all arguments converted|^unsupported format character|for integer string conversion"
    r"|^(year \S+ is out of range|(year|hour) must be in)|while (de|en)coding a JSON"
)
# The first match decides.
MESSAGES = {
    r"too many (clients|connections)|connection slots": "sql_53300",
    r"the database system is": "sql_57p03",
    r"authentication failed|no password supplied": "sql_28p01",
    r'role ".*" (does not exist|is not permitted)|pg_hba\.conf': "sql_28000",
    r'database ".*" does not exist': "sql_3d000",
    r"cursor.* closed|in progress|no result|unread result|did not affect any rows|released back|failed transaction": "misuse",
    r"number of parameters|same thread|permission denied for": "misuse",
}
