"""The example of `agent/docs/flask.md`, with a real PostgreSQL. In the root of a clone:

BREAKERD=$PWD/target/debug/breakerd tests/scripts/with-databases env -C client/python python3 -m unittest tests.flask_postgres
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

import psycopg

from .flask_stage import ORDER, FlaskStage
from .postgres_restart import restart_postgres


class WithPostgres(FlaskStage):
    def setUp(self) -> None:
        self.url = "postgresql://{PGUSER}@{PGHOST}:{PGPORT}/{PGDATABASE}".format_map(os.environ)
        self.execute("CREATE TABLE orders AS SELECT 1 AS id, 'tea' AS item")
        self.addCleanup(self.execute, "DROP TABLE orders")

    def execute(self, statement: str) -> None:
        with psycopg.connect(self.url) as connection:
            connection.execute(statement)

    @contextmanager
    def locked_table(self) -> Iterator[None]:
        with psycopg.connect(self.url) as connection:
            connection.execute("LOCK TABLE orders")
            yield

    def test_workers_stay_free_while_the_table_is_locked(self) -> None:
        self.start_shop(self.url)
        self.check_workers_stay_free(ORDER, self.locked_table)

    def test_an_unguarded_twin_runs_out_of_workers(self) -> None:
        self.start_shop(self.url, is_guarded=False)
        self.check_workers_run_out(ORDER, self.locked_table)

    def test_orders_return_after_a_restart(self) -> None:
        self.start_shop(self.url, is_patient=False)
        with self.visitors(ORDER) as answers:
            restart_postgres()
            self.check_recovery(answers)

    def test_a_missing_order_is_no_failure(self) -> None:
        self.start_shop(self.url)
        self.assertEqual({self.get("/orders/2").status for _ in range(30)}, {404})
        self.assertEqual(self.host.counted("db/orders", 1)["window"]["failed"], 0)
