"""Classifies the errors of SQL drivers, ORMs and Redis clients, without importing any of them.

An answer from a healthy server is ignored. The most specific evidence decides: a MySQL number, a SQLSTATE, a standard
class, and last the message, because libpq has no code for a failure to connect.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Collection

from .causes import attribute, frames, is_raised_by_native_call, text_of
from .results import ABANDONED, FAILURE, IGNORED, TIMEOUT

Verdict = tuple[int, str | None]  # The result and the kind. Without a kind, the exception's name is used.


def of_database_error(error: BaseException) -> Verdict | None:
    """Classifies one exception, without its causes. Returns None if it is not a database's."""
    names = {kind.__name__ for kind in type(error).__mro__}
    packages = {str(kind.__module__).partition(".")[0].lower() for kind in type(error).__mro__}
    # Further lines quote the statement and its data.
    message = text_of(error).partition("\n")[0]
    if names & {"RedisError", "ValkeyError", "RedisClusterException"}:
        return _of_redis(names, message)
    is_db_api = bool(names & {"DatabaseError", "InterfaceError"} or ("Error" in names and names & STATEMENT_ERRORS))
    if (number := _mysql_number(error, packages, is_db_api)) is not None:
        return MYSQL.get(number) or (FAILURE if number in MYSQL_FAILURES else IGNORED, f"mysql_{number}")
    if (state := _sqlstate(error, is_db_api)) is not None:
        return _of_sqlstate(state, message)
    if names & NO_ROWS:
        return IGNORED, "no_rows"
    if is_db_api:
        return _of_db_api(error, names, packages, message)
    if "SQLAlchemyError" in names:
        return TIMED_OUT if "TimeoutError" in names else LOST if "DisconnectionError" in names else MISUSE
    return MISUSE if (names & ORM_ERRORS and packages & LIBRARIES) or _is_bad_value(error, message) else None


def _mysql_number(error: BaseException, packages: Collection[str], is_db_api: bool) -> int | None:
    number = attribute(error, "errno") if any("mysql" in name or name == "mariadb" for name in packages) else None
    if number is None and is_db_api and error.args[1:] and isinstance(error.args[1], str):
        number = error.args[0]
    # The numbers from 2000 to 2999 are the client's, and higher ranges belong to proxies and other databases.
    is_known = isinstance(number, int) and (number in MYSQL or 1000 <= number < 2000 or 3000 <= number < 7000)
    return number if is_known else None


def _sqlstate(error: BaseException, is_db_api: bool) -> str | None:
    found = [attribute(error, "sqlstate"), attribute(error, "pgcode")]
    if is_db_api and error.args:
        # pg8000 passes the server's fields, and pyodbc the code before the message.
        first = error.args[0]
        found.append(first.get("C") if isinstance(first, dict) else error.args[1:] and first)
    return next((state for state in found if isinstance(state, str) and SQLSTATE.fullmatch(state)), None)


def _of_sqlstate(state: str, message: str) -> Verdict:
    kind = f"sql_{state.lower()}"
    if state in ("57014", "HYT00", "HYT01"):
        return (ABANDONED, None) if "user request" in message else TIMED_OUT
    # PgBouncer reports a lost server as a protocol violation, and PostgreSQL wrong parameters or a NUL in a statement.
    is_malformed = any(text in message for text in ("bind message", " in message", "invalid message format"))
    if state in ("53400", "57P05") or (state == "08P01" and is_malformed):
        return IGNORED, kind
    if state.startswith("08"):
        return LOST
    return FAILURE if state.startswith(("53", "57", "58", "XX", "HY001")) else IGNORED, kind


def _of_db_api(error: BaseException, names: set[str], packages: set[str], message: str) -> Verdict:
    if names & STATEMENT_ERRORS or "PoolClosed" in names:
        return MISUSE
    if any("Timeout" in name for name in names):
        return TIMED_OUT
    # SQLite raises `OperationalError` for bad statements too. Its errors have codes only since Python 3.11.
    if "sqlite3" in packages and (hasattr(error, "sqlite_errorcode") or sys.version_info < (3, 11)):
        return ABANDONED if message == "interrupted" else FAILURE if SQLITE_FAULT.match(message) else IGNORED, None
    for pattern, verdict in MESSAGES:
        if re.search(pattern, message, re.IGNORECASE):
            return verdict
    return MISUSE if "asyncpg" in packages else (FAILURE, None)


def _is_bad_value(error: BaseException, message: str) -> bool:
    """Whether a built-in exception says that a value cannot be converted. psycopg2 is in C, and leaves no frame."""
    if type(error) in (OverflowError, UnicodeEncodeError):
        return True
    if type(error) in (IndexError, KeyError):
        return is_raised_by_native_call(error, "execute")
    if type(error) not in (AttributeError, RecursionError, TypeError, UnicodeDecodeError, ValueError):
        return False
    modules = [str(frame.f_globals.get("__name__")) for frame in frames(error)][-1:]
    return any(module.startswith(CONVERTERS) for module in modules) or bool(BAD_VALUE.search(message))


def _of_redis(names: set[str], message: str) -> Verdict:
    reply = re.sub(r"^Command # .*? of pipeline caused error: (\(['\"])?", "", message)
    prefix = next((prefix for name, prefix in REDIS_CLASSES.items() if name in names), None)
    if "max number of clients" in reply:
        return LOST
    if prefix is None and "ResponseError" in names:
        prefix = found[0] if (found := re.match(r"[A-Z]{3,}(?= |$)", reply)) else "ERR"
    if prefix is not None:
        return FAILURE if prefix in REDIS_FAILURES else IGNORED, f"redis_{prefix.lower()}"
    # A `WatchError` names the error of the connection, if that was the cause.
    cause = message if "WatchError" in names else ""
    if "TimeoutError" in names or "TimeoutError" in cause or message == "No connection available.":
        return TIMED_OUT
    if "ConnectionError" in names or "ConnectionError" in cause:
        return LOST
    return MISUSE if names & REDIS_MISUSE else (FAILURE, None)


LOST: Verdict = (FAILURE, "connect")
TIMED_OUT: Verdict = (TIMEOUT, None)
MISUSE: Verdict = (IGNORED, None)

SQLSTATE = re.compile(r"(?!HY000|00000)(?=.*\d)[0-9A-Z]{5}")
MYSQL: dict[int, Verdict] = {
    **dict.fromkeys((2002, 2003, 2005, 2006, 2013, 2055), LOST),
    **dict.fromkeys((1969, 3024), TIMED_OUT),
    1317: (ABANDONED, None),
}
MYSQL_FAILURES = (1021, 1030, 1037, 1040, 1041, 1047, 1053, 1114, 1135, 1203, 1226, 1927)
SQLITE_FAULT = re.compile(r"disk I/O|database (or disk|disk image|is locked)|unable to open|file is not a|out of memory")

STATEMENT_ERRORS = {"DataError", "IntegrityError", "NotSupportedError", "ProgrammingError"}
NO_ROWS = {"DoesNotExist", "NoResultFound", "ObjectDoesNotExist"}
ORM_ERRORS = {"DuplicateKeyError", "FieldDoesNotExist", "FieldError", "Http404", "MultipleObjectsReturned", "ValidationError"}
LIBRARIES = {"django", "pymongo", "tortoise"}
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
MESSAGES: tuple[tuple[str, Verdict], ...] = (
    (r"too many (clients|connections)|connection slots", (FAILURE, "sql_53300")),
    (r"the database system is", (FAILURE, "sql_57p03")),
    (r"authentication failed|no password supplied", (IGNORED, "sql_28p01")),
    (r'role ".*" (does not exist|is not permitted)|pg_hba\.conf', (IGNORED, "sql_28000")),
    (r'database ".*" does not exist', (IGNORED, "sql_3d000")),
    (r"cursor.* closed|in progress|no result|unread result|did not affect any rows|released back|failed transaction", MISUSE),
    (r"number of parameters|same thread|permission denied for", MISUSE),
    (r"timeout expired|timed out", TIMED_OUT),
    (r"connect|network error|SSL SYSCALL|receive data|send data|(translate|resolve) host|^\(0, ''\)", LOST),
)

# redis-py replaces these prefixes with classes. Subclasses come first.
REDIS_CLASSES = {
    "AuthenticationError": "NOAUTH",
    "BusyLoadingError": "LOADING",
    "MasterDownError": "MASTERDOWN",
    "ClusterDownError": "CLUSTERDOWN",
    "ClusterCrossSlotError": "CROSSSLOT",
    "ExecAbortError": "EXECABORT",
    "MovedError": "MOVED",
    "AskError": "ASK",
    "NoPermissionError": "NOPERM",
    "NoScriptError": "NOSCRIPT",
    "OutOfMemoryError": "OOM",
    "ReadOnlyError": "READONLY",
    "TryAgainError": "TRYAGAIN",
}
REDIS_FAILURES = ("BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM")
REDIS_MISUSE = {"CrossSlotTransactionError", "DataError", "InvalidPipelineStack", "LockError", "PubSubError", "WatchError"}
