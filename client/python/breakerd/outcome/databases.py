"""Derives a code of the error table from the errors of SQL drivers, ORMs, redis-py and PyMongo, without importing them.

The most specific evidence decides: the server's code, a type, a class of the DB-API (PEP 249), and last the message,
because drivers have no code for a lost connection.
"""

import re
from collections.abc import Collection

from . import guesses
from .causes import attribute, text_of
from .codes import RULE_BY_CODE, codes_of, is_of_type, type_names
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
    is_bad_value = kind in (OverflowError, UnicodeEncodeError) or guesses.is_bad_value(error, message)
    return "misuse" if is_bad_value else typed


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
    if state == "08P01" and guesses.is_malformed_statement(message):
        return MALFORMED
    return state and f"sql_{state.lower()}"


def _of_db_api(names: set[str], packages: set[str], message: str) -> str:
    if names & STATEMENT_ERRORS:
        return "constraint" if "IntegrityError" in names else "misuse"
    if "sqlite3" in packages and "InterfaceError" in names:
        return "misuse"
    if guesses.is_named_timeout(names):
        return "timeout"
    if code := guesses.code_in_message(message):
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
