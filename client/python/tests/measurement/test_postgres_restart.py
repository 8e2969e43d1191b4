"""A restart of PostgreSQL under a connection pool. It needs the servers of `tests/scripts/with-databases`."""

import logging
import os
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

import psycopg
from psycopg_pool import ConnectionPool

import breakerd

from ..stage import PATIENCE, Agent, Measurement

RATE = 20  # Calls a second.
CONNECTIONS = 20
SECONDS_BEFORE, SECONDS_AFTER = 6, 10
SECONDS_STOPPED = 0.7  # Stopping and starting take the rest of a second.
SECONDS_BEHIND_MAX = 2

# The pool warns of each dead connection.
logging.getLogger("psycopg").addHandler(logging.NullHandler())


def pg_ctl(*arguments: str) -> None:
    command = [os.environ["PG_CTL"], *arguments]
    ended = subprocess.run(command, user="postgres", group="postgres", cwd="/", capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr


def restart_postgres() -> None:
    pg_ctl("stop", "--mode", "fast")
    time.sleep(SECONDS_STOPPED)
    # Unlike `start`, this reuses the server's options.
    pg_ctl("restart", "--log", os.devnull)


def outcome(query: Callable[[], None]) -> str:
    try:
        query()
    except breakerd.Rejected as rejected:
        return f"rejected: {rejected.code}"
    except psycopg.OperationalError:
        return "failed"
    return "served"


class PostgresRestart(Measurement):
    def pooled_query(self) -> Callable[[], None]:
        """Returns a query with its own pool. The pool checks nothing, so each connection fails once after a restart."""
        pool = ConnectionPool(min_size=CONNECTIONS, timeout=2, reconnect_timeout=2, open=True)
        self.addCleanup(pool.close)
        pool.wait(PATIENCE)

        def query() -> None:
            with pool.connection() as connection:
                connection.execute("select 1")

        return query

    def test_a_guarded_pool_recovers_about_as_fast_as_an_unguarded_one(self) -> None:
        agent = Agent(config="circuit_breaker: {}")
        self.addCleanup(agent.remove)
        guarded_query = self.client(agent).service("database").guard(self.pooled_query())
        unguarded_query = self.pooled_query()

        with ThreadPoolExecutor(max_workers=100) as threads:

            def call_both() -> tuple[Future[str], Future[str]]:
                # A busy machine slows both sides equally, and no burst makes up for the delay.
                time.sleep(1 / RATE)
                return threads.submit(outcome, guarded_query), threads.submit(outcome, unguarded_query)

            before = [call_both() for _ in range(SECONDS_BEFORE * RATE)]
            self.assertEqual({call.result() for pair in before for call in pair}, {"served"})
            agent.counted("database", 1)
            restart = threads.submit(restart_postgres)
            during = []
            while not restart.done():
                during.append(call_both())
            restart.result()
            after = [call_both() for _ in range(SECONDS_AFTER * RATE)]

        self.assertIn("failed", [call.result() for call, _ in during + after])
        guarded, unguarded = (Counter(call.result() for call in side) for side in zip(*after, strict=True))
        counts = f"guarded {dict(guarded)}, unguarded {dict(unguarded)}"
        self.assertGreater(unguarded["served"], len(after) / 2, counts)
        self.assertLessEqual(unguarded["served"] - guarded["served"], SECONDS_BEHIND_MAX * RATE, counts)
