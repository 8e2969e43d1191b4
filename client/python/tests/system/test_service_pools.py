"""Two tables share a service's pool of ten connections."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait

import breakerd

from ..stage import DEADLINE, PATIENCE, Stage, wait_for
from ..windows import HOUR, WIDE


class ServicePools(Stage):
    is_adaptive = True
    windows = WIDE | {
        "breakerd.pool.reserve": {"PATIENCE_MIN": 0, "LATE_FACTOR": 0, "SLOW_FACTOR": 0},
        "breakerd.pool.service_pool": {"SILENCE_MAX": HOUR * 10**9},
    }

    def lock_orders(self, path: object) -> None:
        self.hide_hangs()
        self.caller, self.unlocked, self.threads = (
            breakerd.Client(str(path), DEADLINE),
            threading.Event(),
            ThreadPoolExecutor(40),
        )
        for cleanup in (self.caller.close, self.threads.shutdown, self.unlocked.set):
            self.addCleanup(cleanup)
        self.products = self.caller.service("db/products")
        self.products.call(int)
        self.caller.service("db", pool=10)
        for _ in range(30):
            self.products.call(int)
        self.pool = self.products._account.connections.pool
        self.orders = [self.threads.submit(self.query, "db/orders") for _ in range(20)]
        wait_for("the calls beyond the share to wait", lambda: self.use() == (7, 13))

    def query(self, table: str) -> object:
        try:
            return self.caller.service(table).call(self.unlocked.wait, PATIENCE)
        except breakerd.Rejected as rejected:
            return rejected.reason

    def use(self) -> tuple[int, int]:
        return self.pool.held, sum(map(len, tuple(self.pool.waiting.values())))

    def test_a_locked_name_is_rejected_while_another_answers(self) -> None:
        agent = self.agent()
        self.lock_orders(agent.socket)
        wait_for("the rejections", lambda: self.products.call(self.use) == (8, 0))
        wait_for(
            "the report",
            lambda: (7, 10) in [(of["held"], of["workers"]) for of in agent.service("db/orders").get("workers", ())],
        )
        self.unlocked.set()
        reason = "slow calls hold 7 of 10 connections, and the rest are reserved"
        self.assertCountEqual([call.result() for call in self.orders], [True] * 7 + [reason] * 13)

    def test_a_restart_that_the_pool_rides_out_loses_no_call(self) -> None:
        self.lock_orders("/nonexistent")
        calls = self.orders + [self.threads.submit(self.query, "db/products") for _ in range(20)]
        self.assertFalse(wait(calls, 1).done)
        self.unlocked.set()
        self.assertEqual(([call.result() for call in calls], self.use()), ([True] * 40, (0, 0)))

    def test_a_wait_ends_at_its_time_and_calls_without_one_outlast_the_client(self) -> None:
        self.lock_orders("/nonexistent")
        with self.assertRaisesRegex(breakerd.Rejected, "7 of 10 connections"):
            self.caller.service("db/orders", wait=0.01).call(int)
        self.caller.close()
        self.unlocked.set()
        self.assertEqual([call.result() for call in self.orders], [True] * 20)

    def test_an_invalid_size_is_refused(self) -> None:
        for size in (0, 1_000_001, "10", True):
            with self.assertRaisesRegex(ValueError, "pool must be an integer"):
                breakerd.Client("/nonexistent").service("db", pool=size)
