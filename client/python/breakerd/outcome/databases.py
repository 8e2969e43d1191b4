"""Derives a code of the error table from the errors of SQL drivers, ORMs, redis-py and PyMongo, without importing them.

The most specific evidence decides: the server's code, a type, a class of the DB-API (PEP 249), and last the message,
because drivers have no code for a lost connection.
"""

import re
from collections.abc import Collection

from .causes import attribute, last_trace, module_of, text_of
from .codes import RULE_BY_CODE, codes_of, is_named_timeout, is_of_type, type_names
from .mongodb import mongo_code
from .results import POOL_TIMEOUT


def code_of(error: BaseException) -> str | None:
    """Returns the code of one exception, without its causes. It is None for an unknown type, and empty for a plain failure."""
    kind: type = type(error)
    names = {base.__name__ for base in kind.__mro__}
    packages = {name.partition(".")[0].lower() for name in type_names(kind)}
    # Further lines quote the statement and its data.
    message = text_of(error).partition("\n")[0]
    typed = next((code for code in codes_of(error) if code in RULE_BY_CODE or code.startswith("redis_")), None)
    if "redis" in packages:
        return _of_redis(error, typed, message)
    if "pymongo" in packages:
        return mongo_code(error) or typed
    # psycopg2 and MySQL Connector have one type for all errors of a pool.
    if "PoolError" in names and message.endswith("pool exhausted"):
        return POOL_TIMEOUT
    is_db_api = bool(names & {"DatabaseError", "InterfaceError"} or ("Error" in names and names & STATEMENT_ERRORS))
    if code := _mysql_code(error, packages, is_db_api) or _sql_code(error, is_db_api, message):
        return code
    if isinstance(number := attribute(error, "sqlite_errorcode"), int):
        return f"sqlite_{number & 0xFF}"
    # SQLAlchemy derives its copies of the DB-API's classes from its general error.
    if is_db_api and (typed is None or "sqlalchemy" in packages):
        return _of_db_api(names, packages, message)
    return "misuse" if _is_bad_value(error, message) else typed


def _is_bad_value(error: BaseException, message: str) -> bool:
    """Whether a built-in exception says that a driver cannot convert a value, which a request's data can cause."""
    if type(error) not in (AttributeError, RecursionError, TypeError, UnicodeDecodeError, ValueError):
        return type(error) in (OverflowError, UnicodeEncodeError)
    trace = last_trace(error)
    return bool((trace and module_of(trace.tb_frame).startswith(CONVERTERS)) or BAD_VALUE.search(message))


def _mysql_code(error: BaseException, packages: Collection[str], is_db_api: bool) -> str | None:
    number = attribute(error, "errno") if any("mysql" in name or name == "mariadb" for name in packages) else None
    if number is None and is_db_api and error.args[1:] and isinstance(error.args[1], str):
        number = error.args[0]
    if not isinstance(number, int):
        return None
    # The numbers from 2000 to 2999 are the client's, those from 9000 are ProxySQL's, and the rest belong to other databases.
    code = f"mysql_{number}"
    return code if code in RULE_BY_CODE or 1000 <= number < 2000 or 3000 <= number < 7000 or 9000 <= number < 10_000 else None


def _sql_code(error: BaseException, is_db_api: bool, message: str) -> str | None:
    found = [attribute(error, "sqlstate"), attribute(error, "pgcode")]
    if is_db_api and error.args:
        # pg8000 passes the server's fields, and pyodbc the code before the message.
        first = error.args[0]
        found.append(first.get("C") if isinstance(first, dict) else error.args[1:] and first)
    state = next((state for state in found if isinstance(state, str) and SQLSTATE.fullmatch(state)), None)
    if state == "57014" and "user request" in message:
        return "abandoned"
    # PostgreSQL uses this code for wrong parameters or a NUL, and PgBouncer for a lost server.
    if state == "08P01" and re.search(r"bind message| in message|invalid message format", message):
        return MALFORMED
    return state and f"sql_{state.lower()}"


def _of_db_api(names: set[str], packages: set[str], message: str) -> str:
    if names & STATEMENT_ERRORS:
        return "constraint" if "IntegrityError" in names else "misuse"
    if "sqlite3" in packages and "InterfaceError" in names:
        return "misuse"
    if is_named_timeout(names):
        return "timeout"
    if code := next((code for pattern, code in MESSAGES.items() if re.search(pattern, message, re.IGNORECASE)), None):
        return code
    if TIMED_OUT.search(message):
        return "timeout"
    return "connect" if LOST.search(message) else "misuse" if "asyncpg" in packages else ""


def _of_redis(error: BaseException, typed: str | None, message: str) -> str:
    reply = re.sub(r"^Command # .*? of pipeline caused error: (\(['\"])?", "", message)
    # A `WatchError` names the error of the connection, if that was the cause.
    cause = message if typed == "conflict" else ""
    if "max number of clients" in reply or "ConnectionError" in cause:
        return "connect"
    if message in ("No connection available.", "Too many connections"):
        return POOL_TIMEOUT
    if "TimeoutError" in cause:
        return "timeout"
    # redis-py replaces some prefixes with classes, and drops `ERR`.
    if typed is None and is_of_type(error, "redis.ResponseError"):
        return f"redis_{found[0].lower()}" if (found := re.match(r"[A-Z]{3,}(?= |$)", reply)) else "redis_err"
    return typed or ""


MALFORMED = "malformed"  # A statement that the server has answered with SQLSTATE 08P01. It is no lost connection.
SQLSTATE = re.compile(r"(?!HY000|00000)(?=.*\d)[0-9A-Z]{5}")
STATEMENT_ERRORS = {"DataError", "IntegrityError", "NotSupportedError", "ProgrammingError"}
TIMED_OUT = re.compile(r"timeout expired|timed out", re.IGNORECASE)
LOST = re.compile(
    r"connect|network error|SSL SYSCALL|receive data|send data|(translate|resolve) host|^\(0, ''\)", re.IGNORECASE
)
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
# The errors of a driver that gives no code, such as libpq while it connects. The first match decides.
MESSAGES = {
    r"too many (clients|connections)|connection slots": "sql_53300",
    r"the database system is": "sql_57p03",
    r"authentication failed|no password supplied": "sql_28p01",
    r'role ".*" (does not exist|is not permitted)|pg_hba\.conf': "sql_28000",
    r'database ".*" does not exist': "sql_3d000",
    r"cursor.* closed|in progress|no result|unread result|did not affect any rows|released back|failed transaction": "misuse",
    r"number of parameters|same thread|permission denied for": "misuse",
}
