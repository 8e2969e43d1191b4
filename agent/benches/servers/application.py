"""The WSGI application. Its copies differ only in their guard, which has one breaker for each dependency."""

import os
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from urllib.request import urlopen

import pybreaker
from psycopg_pool import ConnectionPool

import breakerd

TIMEOUT = 30
GUARD = os.environ["GUARD"]

client = breakerd.Client() if GUARD == "breakerd" else None
pool = ConnectionPool(max_size=int(os.environ["THREADS"]), timeout=TIMEOUT, kwargs={"autocommit": True}, open=True)


def make_guard(name: str) -> Callable[[], AbstractContextManager[object]]:
    if client is not None:
        return client.service(name).acquire
    if GUARD == "pybreaker":
        # Its decorator would be a handicap: it holds a lock during the call, so one hung call blocks all others.
        return pybreaker.CircuitBreaker(fail_max=5, reset_timeout=5).calling
    return nullcontext


database_guard, api_guard = make_guard("postgres"), make_guard("api")


def echo(route: str, token: str) -> bytes:
    if route == "local":
        return token.encode()
    if route == "database":
        with database_guard(), pool.connection() as connection:
            return str(connection.execute("SELECT %s FROM pg_sleep(0.005)", [token]).fetchall()[0][0]).encode()
    with api_guard(), urlopen(f"{os.environ['API']}/{GUARD}/{route}/{token}", timeout=TIMEOUT) as response:
        return bytes(response.read())


def application(environ: dict[str, str], start_response: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    _, route, token = environ["PATH_INFO"].split("/")
    try:
        status, body = "200 OK", echo(route, token)
    except Exception as error:
        status, body = "503 Service Unavailable", repr(error).encode()
    start_response(status, [("Content-Length", str(len(body)))])
    return [body]
