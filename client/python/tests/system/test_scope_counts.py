"""How a pool counts the calls of request scopes."""

import asyncio
import contextvars
import gc
import os
import random
from collections.abc import Callable
from typing import Any
from unittest import mock

import breakerd
from breakerd.pool import pool, progress, reserve, sizes
from breakerd.pool.reserve import Usage

from ..stage import DEADLINE, PATIENCE, Stage, wait_for


class Request:
    """A scope that stays open. Each of its calls has a context of its own, like a task."""

    def __init__(self) -> None:
        self.scope = progress.RequestScope()

    def run(self, function: Callable[..., Any], *args: object) -> Any:
        context = contextvars.Context()
        context.run(progress.request_scope.set, self.scope)
        return context.run(function, *args)

    def acquire(self, service: breakerd.Service, calls: int) -> list[breakerd.Permit]:
        return [self.run(service.acquire) for _ in range(calls)]

    def start(self, service: breakerd.Service, calls: int) -> list[asyncio.Task]:
        return [self.run(asyncio.create_task, service.call(asyncio.Event().wait)) for _ in range(calls)]


async def cancel(tasks: list[asyncio.Task]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


class ScopeCounts(Stage):
    is_adaptive = True

    def start(self, workers: int | None, *names: str) -> list[breakerd.Service]:
        """Returns healthy services whose calls take the fast path."""
        self.hide_hangs()
        for patch in (
            mock.patch.multiple(reserve, LATE_MIN=int(2 * PATIENCE * 1e9), LATE_FACTOR=0, SLOW_MIN=int(PATIENCE * 1e9)),
            mock.patch.dict(pool._pools, clear=True),
        ):
            patch.start()
            self.addCleanup(patch.stop)
        self.server = self.agent()
        self.caller = breakerd.Client(self.server.socket, DEADLINE, workers=workers)
        self.addCleanup(self.caller.close)
        self.services = [self.caller.service(name) for name in names]
        for service in self.services * 30:
            service.call(int)
        self.pool = self.services[0]._account.pool
        return self.services

    def use(self) -> tuple[int, int, int]:
        """Returns the calls in flight, the requests that hold a worker, and those that wait."""
        with pool.lock[0]:
            self.pool.reclaim()
            self.pool.join_scopes()
            return self.pool.held, self.pool.holding_requests, self.pool.waiting_requests

    def usage(self, permit: breakerd.Permit) -> Usage:
        with pool.lock[0]:
            self.pool.reclaim()
            return permit._worker.usage()

    def assert_empty(self, *requests: Request) -> None:
        self.use()
        for level in [level for of in self.services for level in (self.pool, of._account.service, of._account)]:
            self.assertEqual((level.held, level.parallel, level.scoped, level.waiting_requests, level.waiting_scopes), (0,) * 5)
        for counts in filter(None, (request.scope.counts for request in requests)):
            self.assertEqual((counts.in_flight, counts.waiting), ({}, {}))

    def test_parallel_calls_hold_one_worker_also_in_reports(self) -> None:
        (pay,) = self.start(16, "pay")
        requests = [Request() for _ in range(12)]
        permits = [permit for request in requests for permit in request.acquire(pay, 4)]
        self.assertEqual(self.use(), (48, 12, 0))
        wait_for("the report", lambda: [use["held"] for use in self.server.service("pay")["workers"]] == [12])
        for permit in permits:
            permit.success()
        self.assert_empty(*requests)

    def test_every_guard_counts_an_idle_worker_for_its_scope(self) -> None:
        def scoped() -> int:
            with pool.lock[0]:
                self.pool.join_scopes()
                return pay._account.service.scoped

        async def scoped_async() -> int:
            return scoped()

        def in_block(acquire: Callable[[], breakerd.Permit]) -> int:
            with acquire():
                return scoped()

        with mock.patch.object(pool, "SAMPLE_EVERY", 10**12):
            (pay,) = self.start(16, "pay")
            for service in (pay, self.caller.service("pay", wait=1)):
                for name, call in {
                    "call": lambda of: of.call(scoped),
                    "async": lambda of: asyncio.run(of.call(scoped_async)),
                    "classify": lambda of: of.guard(scoped, classify=lambda _: None)(),
                    "acquire": lambda of: in_block(of.acquire),
                    "adapter": lambda of: in_block(of.acquire_for_guard),
                }.items():
                    with self.subTest(name):
                        wait_for("an idle worker", lambda: pay.call(int) or pay._account.idle)
                        self.assertEqual((Request().run(call, service), scoped(), call(service)), (1, 0, 0))
        self.assert_empty()

    def test_a_call_sees_only_the_other_requests(self) -> None:
        orders, products, pay = self.start(32, "db/orders", "db/products", "pay")
        first, second = Request(), Request()
        permits = [*first.acquire(orders, 2), *second.acquire(orders, 3), *second.acquire(products, 1)]
        permits += [*Request().acquire(pay, 2), contextvars.Context().run(orders.acquire)]
        self.assertEqual(self.usage(permits[0]), Usage(32, 3, 2, 2, scoped=1, parallel=2, is_scoped=True, has_call=True))
        self.caller.service("db", pool=100)
        self.assertFalse(self.usage(permits[0]).may_hold_connections())

    def test_the_threads_of_a_server_are_not_connections(self) -> None:
        with mock.patch.object(sizes, "current", return_value=sizes.Size(32, sizes.SERVER)):
            (pay,) = self.start(None, "pay")
            permits = Request().acquire(pay, 3) + Request().acquire(pay, 3)
        self.assertEqual(self.usage(permits[0]), Usage(32, 1, 1, 1, scoped=1, is_scoped=True, has_call=True))

    def test_a_pool_of_the_default_size_counts_scopes_once_it_is_half_full(self) -> None:
        with mock.patch.object(sizes, "current", return_value=sizes.Size(8, sizes.DEFAULT)):
            (pay,) = self.start(None, "pay")
            permits = Request().acquire(pay, 20)
        self.assertEqual(self.use(), (len(permits), 5, 0))

    def test_a_request_waits_until_its_last_call_is_cancelled_or_allowed(self) -> None:
        async def run() -> None:
            held = [Request().acquire(pay, 1) for _ in range(3)]
            tasks = first.start(pay, 3)
            await asyncio.sleep(0)
            self.assertEqual(self.use(), (3, 3, 1))
            await cancel(tasks[:1])
            self.assertEqual(self.use(), (3, 3, 1))
            held.pop()
            self.assertEqual(self.use(), (4, 3, 0))
            await cancel(tasks)

        (pay,), first = self.start(4, "pay"), Request()
        asyncio.run(run())
        self.assert_empty(first)

    def test_a_request_that_has_got_a_worker_does_not_wait_behind_others(self) -> None:
        async def run() -> None:
            held = [Request().acquire(pay, 1) for _ in range(12)]
            tasks = first.start(pay, 1) + second.start(pay, 2) + first.start(pay, 2)
            await asyncio.sleep(0)
            self.assertEqual(self.use(), (12, 12, 2))
            held.pop()
            self.assertEqual(self.use(), (14, 12, 1))
            await cancel(tasks)

        (pay,), first, second = self.start(16, "pay"), Request(), Request()
        asyncio.run(run())
        self.assert_empty(first, second)

    def test_calls_that_outlast_their_scope_still_hold_one_worker(self) -> None:
        (pay,), request = self.start(16, "pay"), Request()
        permits = request.acquire(pay, 3)
        request.scope.end()
        permits += request.acquire(pay, 2)
        self.assertEqual(self.use(), (5, 3, 0))
        permits.clear()
        self.assert_empty(request)

    def test_nested_resting_and_dropped_calls_keep_the_counts_exact(self) -> None:
        services, dice = self.start(1000, "db/orders", "db/products", "pay"), random.Random(1)
        requests, calls, resting = [Request() for _ in range(4)], {}, set()
        for _ in range(2000):
            request, service, step = dice.choice(requests), dice.choice(services), dice.randrange(7)
            if step < 2 or not calls:
                calls[request.run(service.acquire)] = request
            elif step == 2:
                expected = len({request, *(calls[permit] for permit in calls.keys() - resting)})
                self.assertEqual(request.run(service.call, dice.choice(services).call, self.use)[1], expected)
            else:
                permit = dice.choice(list(calls))
                resting.discard(permit)
                if step == 3:
                    permit._set_resting(is_resting := dice.random() < 0.7)
                    resting.update([permit] * is_resting)
                else:
                    del calls[permit]
                    if step > 4:
                        permit.success() if step == 5 else permit.cancel()
                del permit
            active = [calls[permit] for permit in calls.keys() - resting]
            self.assertEqual(self.use(), (len(active), len(set(active)), 0))
        calls.clear()
        resting.clear()
        gc.collect()
        self.assert_empty(*requests)

    def test_an_attempt_with_a_wait_shares_the_worker_of_its_request(self) -> None:
        (pay,), request = self.start(4, "pay"), Request()
        waiting = self.caller.service("pay", wait=0.01)
        permits = [permit for of in (request, Request(), Request()) for permit in of.acquire(waiting, 2)]
        with self.assertRaisesRegex(breakerd.Rejected, "3 of 4 workers"):
            Request().acquire(waiting, 1)
        self.assertEqual((request.run(waiting.call, self.use), pay._account.pool.queued), ((7, 3, 0), 0))
        permits.clear()
        self.assert_empty(request)

    def test_a_forked_child_counts_none_of_its_parents_calls(self) -> None:
        (pay,) = self.start(16, "pay")
        with breakerd.request():
            permits = [pay.acquire() for _ in range(2)]
            if not (child := os.fork()):
                try:
                    permits.pop().cancel()
                    permits += [pay.acquire() for _ in range(3)]
                    os._exit(pay._account.pool.holding_requests)
                finally:
                    os._exit(0)
        self.assertEqual((os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), self.use()), (3, (2, 1, 0)))

    def test_the_agent_counts_a_scope_in_a_shared_pool_as_one_request(self) -> None:
        with mock.patch.object(sizes, "current", return_value=sizes.Size(4, sizes.OPTION, group=7, threads=4)):
            pay, inner = self.start(4, "pay", "inner")
            request = Request()
            permits = request.acquire(pay, 6) + Request().acquire(pay, 2)

            def shown() -> list[int]:
                return [use["held"] for name in ("pay", "inner") for use in self.server.service(name)["workers"]]

            self.assertEqual((shown(), Request().run(pay.call, inner.call, shown)), ([2, 0], [2, 1]))
            for permit in permits:
                permit.success()
            wait_for("an empty pool", lambda: shown() == [0, 0])
        self.assert_empty(request)

    def test_parallel_calls_take_several_connections_but_one_worker(self) -> None:
        async def run() -> None:
            tasks = [task for request in requests for task in request.start(orders, 3)]
            await asyncio.sleep(0)
            self.assertEqual((connections.held, self.use()), (7, (7, 3, 2)))
            self.assertEqual(Request().run(products.call, self.use), (8, 4, 2))
            await cancel(tasks[:3])
            await asyncio.sleep(0)
            self.assertEqual((connections.held, self.use()), (7, (7, 3, 1)))
            await cancel(tasks)

        orders, products = self.start(8, "db/orders", "db/products")
        self.caller.service("db", pool=10)
        products.call(int)
        connections, requests = orders._account.connections.pool, [Request() for _ in range(5)]
        asyncio.run(run())
        self.assert_empty(*requests)
        self.assertEqual((connections.held, connections.waiting), (0, {}))
