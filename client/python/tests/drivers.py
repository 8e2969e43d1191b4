"""Real drivers against real servers. It needs the dependency group `drivers`. In the root of a clone:

tests/scripts/with-databases env -C client/python python3 -m unittest tests.drivers
"""

import asyncio
import os
import socket
import unittest
from collections.abc import Callable
from contextlib import closing
from typing import Any

import asyncpg
import psycopg
import psycopg2
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from breakerd.testing import FakeClient

POSTGRES = {"host": os.environ["PGHOST"], "port": int(os.environ["PGPORT"])}
REDIS_PORT = int(os.environ["REDIS_PORT"])
STATEMENTS = {
    "select 1 where false": "success",
    "create temp table t (id int primary key); insert into t values (1), (1)": "ignored sql_23505",
    "selec 1": "ignored sql_42601",
    "select timeout": "ignored sql_42703",
    "select pg_terminate_backend(pg_backend_pid())": "failure (sql_57p01|connect)",
    "set statement_timeout = 10; select pg_sleep(20)": "timeout",
    "select pg_cancel_backend(pg_backend_pid()), pg_sleep(20)": "abandoned",
}


def execute(driver: Any, statement: str, **options: Any) -> None:
    with closing(driver.connect(**POSTGRES | options)) as connection:
        connection.autocommit = True
        connection.cursor().execute(statement)


async def execute_async(connect: Any, statement: str, limit: float | None = None, **options: Any) -> None:
    connection = await connect(**POSTGRES | options)
    try:
        await asyncio.wait_for(connection.execute(statement), limit)
    finally:
        await connection.close()


class Drivers(unittest.TestCase):
    def check(self, expected: str, function: Callable[..., Any], *args: Any, **options: Any) -> None:
        client, raised = FakeClient(), None
        try:
            answer = client.service("database").call(function, *args, **options)
            if asyncio.iscoroutine(answer):
                asyncio.run(answer)
        except Exception as error:
            raised = error
        with self.subTest(args=args, options=options, raised=raised):
            (outcome,) = client.outcomes("database")
            self.assertRegex(" ".join(filter(None, outcome)), f"^{expected}$")

    def dead_port(self, hangs: bool = False) -> int:
        line = socket.socket()
        self.addCleanup(line.close)
        line.bind(("127.0.0.1", 0))
        if hangs:
            line.listen()
        return int(line.getsockname()[1])

    def test_postgresql(self) -> None:
        execute(psycopg, "create role python_limited login connection limit 0")
        self.addCleanup(execute, psycopg, "drop role python_limited")
        connects = (psycopg.AsyncConnection.connect, asyncpg.connect)
        for way in ((execute, psycopg), (execute, psycopg2), *((execute_async, connect) for connect in connects)):
            for statement, expected in STATEMENTS.items():
                self.check(expected, *way, statement)
            self.check("failure connect", *way, "", port=self.dead_port())
            self.check("failure sql_53300", *way, "", user="python_limited")
            self.check("ignored sql_28000", *way, "", user="nobody")
        for connect in connects:
            self.check("timeout", execute_async, connect, "select pg_sleep(20)", 0.05)
        for driver in (psycopg, psycopg2):
            self.check("timeout", execute, driver, "", port=self.dead_port(hangs=True), connect_timeout=1)
            with closing(driver.connect(**POSTGRES)) as connection:
                cursor = connection.cursor()
                self.check("ignored misuse", cursor.fetchone)
                self.check("ignored misuse", cursor.execute, "select %s", ["\0"])
                self.check("ignored misuse", cursor.execute, "select %s", ["\ud800"])
                self.check("ignored misuse", cursor.execute, "select %s", [1, 2])
                self.check("failure index_error", lambda cursor=cursor: (cursor.execute("select 1"), cursor.fetchall()[1]))
                cursor.execute("select '12000-01-01'::date")
                self.check("ignored misuse", cursor.fetchone)
                cursor.close()
                self.check("ignored misuse", cursor.execute, "select 1")
        self.check("timeout", execute_async, asyncpg.connect, "", port=self.dead_port(hangs=True), timeout=0.05)

    def redis(self, port: int = REDIS_PORT, **options: Any) -> redis.Redis:
        cache = redis.Redis("127.0.0.1", port, retry=Retry(NoBackoff(), 0), **options)
        self.addCleanup(cache.close)
        return cache

    def configure(self, cache: Any, name: str, value: int) -> None:
        self.addCleanup(cache.config_set, name, cache.config_get(name)[name])
        cache.config_set(name, value)

    def test_redis(self) -> None:
        cache = self.redis()
        self.check("success", cache.get, "python:missing")
        self.check("success", cache.set, "python", "text")
        self.check("ignored redis_wrongtype", cache.lpush, "python", 1)
        self.check("ignored redis_wrongtype", cache.pipeline().lpush("python", 1).execute)
        self.check("ignored redis_err", cache.incr, "python")
        self.check("ignored redis_noscript", cache.evalsha, "0" * 40, 0)
        self.check("ignored misuse", cache.set, "python", None)
        self.check("ignored misuse", cache.mset, None)
        self.check("success", cache.set, "python:bytes", b"\xff")
        self.check("ignored misuse", self.redis(decode_responses=True).get, "python:bytes")
        with cache.pipeline() as transaction:
            transaction.watch("python")
            cache.delete("python")
            transaction.multi()
            self.check("ignored conflict", transaction.get("python").execute)
        self.check("failure connect", self.redis(self.dead_port()).ping)
        self.check("timeout", self.redis(self.dead_port(hangs=True), socket_timeout=0.05).ping)
        self.configure(cache, "min-replicas-to-write", 1)
        self.check("failure redis_noreplicas", cache.pipeline().set("python", 1).execute)
        self.configure(cache, "maxmemory", 1)
        self.check("failure redis_oom", cache.set, "python", 1)
        self.check("failure redis_oom", cache.pipeline().set("python", 1).execute)
        self.configure(cache, "maxclients", 1)
        self.check("failure connect", self.redis().ping)
