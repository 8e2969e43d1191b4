"""How calls take, wait for and release workers."""

import asyncio
import contextvars
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import anyio

import breakerd
from breakerd.base import wire
from breakerd.call import admission
from breakerd.call.reading import Reading
from breakerd.pool import origins, pool, reserve, servers, sizes

from ..stage import DEADLINE, PATIENCE, PROGRAM, ROOT, Stage, wait_for
from ..windows import WIDEN

FORKING = (
    WIDEN
    + """
import os, types, sys, breakerd
from breakerd import gunicorn
sys.modules["gunicorn.workers.sync"] = types.SimpleNamespace(SyncWorker=object)
master = types.SimpleNamespace(pid=os.getpid(), num_workers=3)
pay, inner = map(breakerd.Client(deadline=PATIENCE).service, ("pay", "inner"))
pay.call(int)
decided, ended = os.pipe(), os.pipe()
for _ in range(3):
    if not os.fork():
        os.close(ended[1])
        if not os.environ["BREAKERD_WORKERS"]:
            gunicorn.post_fork(master, None)
        try:
            for _ in range(5):
                pay.call(inner.call, int)
            permits = pay.acquire().__enter__(), inner.acquire()
            os.write(decided[1], b"allowed")
        except Exception as error:
            os.write(decided[1], getattr(error, "code", repr(error)).encode())
        os._exit(len(os.read(ended[0], 1)))
    print(os.read(decided[0], 100).decode())
"""
)


class Pools(Stage):
    is_adaptive = True

    def start(self, path: object = "/nonexistent", patience: float = 0) -> None:
        """Creates a pool of four workers, and a service that usually holds one."""
        self.hide_hangs()
        for patch in (
            mock.patch.multiple(reserve, LATE_MIN=int(patience * 1e9), LATE_FACTOR=0, SLOW_MIN=int(PATIENCE * 1e9)),
            mock.patch.object(reserve.Reserve, "_deadline", lambda _self, _endpoint, _now, since: since + int(patience * 1e9)),
            mock.patch.dict(pool._pools, clear=True),
        ):
            patch.start()
            self.addCleanup(patch.stop)
        self.caller = breakerd.Client(str(path), DEADLINE, workers=4)
        self.addCleanup(self.caller.close)
        self.pay = self.caller.service("pay")
        for _ in range(30):
            self.pay.call(int)
        self.pool = self.pay._account.pool

    def held(self) -> int:
        with pool.lock[0]:
            self.pool.reclaim()
            return self.pool.holding_requests

    def rejection(self, service: breakerd.Service) -> breakerd.Rejected:
        with self.assertRaises(breakerd.Rejected) as caught:
            service.acquire()
        return caught.exception

    def test_the_last_worker_is_reserved_until_a_permit_is_dropped(self) -> None:
        for path in ("/nonexistent", self.agent().socket):
            self.start(path)
            permits = [self.pay.acquire() for _ in range(3)]
            reason = "slow calls hold 3 of 4 workers, and the rest are reserved"
            error = self.rejection(self.pay)
            self.assertEqual((error.code, error.args), ("pool_full", ("pay", "closed", reason, "own", None)))
            self.assertEqual(self.caller.service("other").call(self.held), 4)
            permits.pop()
            self.assertEqual(self.held(), 2)
            permits.clear()

    def test_nested_guards_hold_one_worker_and_an_unread_body_none(self) -> None:
        self.start(self.agent().socket)
        for name in ("pay", "pay/1", "other"):
            inner = self.caller.service(name)
            self.assertEqual((self.pay.call(inner.call, inner.call, self.held), self.held()), (1, 0))
        self.assertEqual(self.pay.call(lambda: inner.call(int) or self.held()), 1)
        body = Reading.of_status(self.pay.acquire_for_guard(), 200, {}).all_of(self.held() for _ in range(2))
        self.assertEqual([(reading, self.held()) for reading in body], [(1, 0)] * 2)

    def test_a_thread_waits_until_a_call_ends(self) -> None:
        self.start(patience=2 * PATIENCE)
        permits = [self.pay.acquire() for _ in range(3)]
        with ThreadPoolExecutor(1) as threads:
            call = threads.submit(self.pay.call, self.held)
            wait_for("the call to wait", lambda: self.pool.waiting)
            permits[0].success()
            self.assertEqual(call.result(PATIENCE), 3)

    def test_closing_rejects_a_call_with_a_wait_that_has_no_worker(self) -> None:
        self.start(patience=2 * PATIENCE)
        permits = [self.pay.acquire() for _ in range(3)]
        with ThreadPoolExecutor(1) as threads:
            call = threads.submit(self.rejection, self.caller.service("pay", wait=2 * PATIENCE))
            wait_for("the call to wait", self.caller._queues.has_calls)
            self.caller.close()
            self.assertEqual((call.result(PATIENCE).code, self.held()), ("pool_full", len(permits)))

    def test_a_thread_without_a_wait_is_sent_after_closing(self) -> None:
        for path in ("/nonexistent", self.agent().socket):
            self.start(path, patience=2 * PATIENCE)
            permits = [self.pay.acquire() for _ in range(3)]
            with ThreadPoolExecutor(1) as threads:
                call = threads.submit(self.pay.call, self.held)
                wait_for("the call to wait", lambda: self.pool.waiting)
                self.caller.close()
                permits[0].success()
                self.assertEqual(call.result(PATIENCE), 3)
            permits.clear()

    def test_a_task_without_a_wait_is_sent_after_closing(self) -> None:
        async def run() -> None:
            permits = [self.pay.acquire() for _ in range(3)]
            task = asyncio.create_task(self.pay.call(asyncio.sleep, 0, "sent"))
            await asyncio.sleep(0)
            self.assertEqual(len(self.pool.waiting), 1)
            self.caller.close()
            permits[0].success()
            self.assertEqual(await task, "sent")

        self.start(self.agent().socket, patience=2 * PATIENCE)
        asyncio.run(run())

    def test_a_call_that_the_agent_holds_is_sent_after_closing(self) -> None:
        def hold_and_close(_service: breakerd.Service, pick: int) -> breakerd.Permit:
            del client.ask
            client.close()
            raise admission.Undecided(TimeoutError("calls are overdue"), pick, 0.001)

        client = self.client(self.agent())
        client.ask = hold_and_close
        self.assertEqual(client.service("pay").call(str, "sent"), "sent")

    def test_process_under_half_full_decides_locally_and_reports_calls(self) -> None:
        def shown() -> list[int]:
            return [use["held"] for use in agent.service("pay")["workers"]]

        agent, size = self.agent(), sizes.Size(16, sizes.SERVER, 7, 8, servers.REQUESTS, 8)
        with (
            mock.patch.object(sizes, "current", return_value=size),
            mock.patch.object(origins, "is_tracked", True),
            mock.patch.object(origins, "current", origins.Request),
            mock.patch.object(pool, "LOCAL_FOR", 10**12),
        ):
            self.start(agent.socket)
            permits = [self.pay.acquire() for _ in range(5)]
            self.assertEqual(([permit._is_tracked for permit in permits], shown()), ([False] * 3 + [True] * 2, [5]))
            for permit in permits:
                permit.success()
            wait_for("an empty pool", lambda: shown() == [0])
            with self.pay.acquire():
                wait_for("a report without any request", lambda: shown() == [1])

    def test_tasks_wait_until_they_are_cancelled_or_outnumber_the_workers(self) -> None:
        self.start(patience=2 * PATIENCE)

        async def run() -> None:
            tasks = [asyncio.create_task(self.pay.call(asyncio.Event().wait)) for _ in range(4)]
            await asyncio.sleep(0)
            self.assertEqual((self.held(), len(self.pool.waiting)), (3, 1))
            tasks[-1].cancel()
            await asyncio.wait(tasks[-1:])
            self.assertEqual((self.held(), len(self.pool.waiting)), (3, 0))
            self.pay.acquire().cancel()
            tasks += [asyncio.create_task(self.pay.call(asyncio.Event().wait)) for _ in range(2)]
            await asyncio.sleep(0)
            self.assertEqual((self.held(), len(self.pool.waiting)), (5, 0))

        asyncio.run(run())
        self.assertEqual(self.held(), 0)

    def test_a_request_holds_one_worker_however_many_calls_it_makes(self) -> None:
        self.start(patience=2 * PATIENCE)

        async def run() -> None:
            tasks = []
            for width, expected in ((3, (1, 0)), (1, (2, 0)), (9, (3, 0)), (2, (3, 2))):
                with breakerd.request():
                    tasks += [asyncio.create_task(self.pay.call(asyncio.Event().wait)) for _ in range(width)]
                    await asyncio.sleep(0)
                self.assertEqual((self.held(), len(self.pool.waiting)), expected)

        asyncio.run(run())

    def test_an_inner_task_waits_for_a_worker(self) -> None:
        self.start(patience=2 * PATIENCE)
        endpoint = self.caller.service("pay/1")

        async def run() -> None:
            await endpoint.call(asyncio.sleep, 0)
            permits = [contextvars.Context().run(self.pay.acquire) for _ in range(3)]
            task = asyncio.create_task(endpoint.call(asyncio.sleep, 0))
            await asyncio.sleep(0)
            self.assertEqual((self.held(), len(self.pool.waiting)), (3, 1))
            permits.clear()
            await task

        asyncio.run(self.pay.call(run))
        self.assertEqual(self.held(), 0)

    def test_shadow_mode_only_counts(self) -> None:
        self.start()
        self.caller._accounts.set_limits("pay", wire.SHADOW, 0)
        permits = [self.pay.acquire() for _ in range(4)]
        self.assertEqual((self.held(), self.pay._account.would_reject), (len(permits), 1))

    def test_the_limits_outlast_the_agent(self) -> None:
        agent = self.agent("max_concurrent: 5, adaptive_concurrency: off")
        self.start(agent.socket)
        permits = [self.pay.acquire() for _ in range(3)]
        agent.kill()
        permits += [self.pay.acquire() for _ in range(2)]
        error = self.rejection(self.pay)
        self.assertEqual((error.code, error.reason), ("max_concurrent", "5 calls in flight (max_concurrent)"))
        permits[0].success()
        permits[0] = self.pay.acquire()
        self.assertFalse(permits[0].guarded)
        agent.start()
        wait_for("a new connection", lambda: self.pay.state() == "closed")
        self.assertEqual(self.rejection(self.pay).code, "max_concurrent")

    def test_a_new_agent_learns_of_a_full_pool(self) -> None:
        agent = self.agent()
        self.start(agent.socket)
        permits = [self.pay.acquire() for _ in range(3)]
        agent.kill()
        for _ in range(2):
            self.rejection(self.pay)
        agent.start()

        def shown() -> list[int]:
            self.rejection(self.pay)
            return [use["held"] for use in agent.service("pay").get("workers", [])]

        wait_for("the report", lambda: shown() == [len(permits)])

    def test_forked_workers_share_a_pool(self) -> None:
        for workers in ("3", ""):
            env = {**os.environ, "BREAKERD_SOCKET": str(self.agent().socket), "BREAKERD_WORKERS": workers}
            output = subprocess.check_output([sys.executable, "-c", FORKING], env=env, cwd=ROOT, text=True, timeout=PATIENCE)
            self.assertEqual(output.split(), ["allowed", "allowed", "pool_full"])

    def test_a_threaded_process_protects_itself_only_without_an_agent(self) -> None:
        agent = self.agent()
        with mock.patch.object(sizes, "current", return_value=sizes.Size(16, sizes.SERVER, group=7, threads=4)):
            self.start(agent.socket)
            permits = [self.pay.acquire() for _ in range(4)]
            agent.kill()
            permits.pop().cancel()
            self.assertIn("hold 3 of 4 workers", self.rejection(self.pay).reason)

    def test_a_call_stays_counted_until_all_requests_that_may_have_made_it_end(self) -> None:
        size = sizes.Size(4, sizes.SERVER, kind=servers.REQUESTS)
        with (
            mock.patch.object(sizes, "current", return_value=size),
            mock.patch.object(origins, "is_tracked", True),
            ThreadPoolExecutor(1) as first,
            ThreadPoolExecutor(1) as second,
        ):
            for thread in (first, second):
                thread.submit(origins.begin).result()
            self.start()
            with self.pay.acquire():
                self.assertEqual([thread.submit(origins.end).result() or self.held() for thread in (second, first)], [1, 0])

    def test_the_size_depends_on_where_a_call_runs(self) -> None:
        async def run() -> list[sizes.Size]:
            anyio.to_thread.current_default_thread_limiter().total_tokens = 7
            threads = [await start(sizes.current, None) for start in (anyio.to_thread.run_sync, asyncio.to_thread)]
            return [sizes.current(None), *threads]

        self.assertEqual(asyncio.run(run()), [sizes.EVENT_LOOP, sizes.Size(7, sizes.SERVER), sizes.UNKNOWN])

    def test_finding_the_size_does_not_wait_for_the_event_loop(self) -> None:
        async def run(limiter: anyio.CapacityLimiter | None) -> None:
            loop, is_found, waits = asyncio.get_running_loop(), threading.Event(), []

            def find() -> None:
                loop.call_soon_threadsafe(lambda: waits.append(is_found.wait(PATIENCE)))
                sizes.current(None)
                is_found.set()

            await anyio.to_thread.run_sync(find, limiter=limiter)
            self.assertEqual(waits, [True])
            anyio.to_thread.current_default_thread_limiter().total_tokens = 9
            self.assertEqual(await anyio.to_thread.run_sync(sizes.current, None), sizes.Size(9, sizes.SERVER))

        for limiter in (None, anyio.CapacityLimiter(1)):
            asyncio.run(run(limiter))

    def test_an_exception_around_the_call_frees_its_worker(self) -> None:
        def interrupt(*_: object) -> None:
            raise KeyboardInterrupt

        self.start()
        for name, call in {
            "wrong arguments": lambda: asyncio.run(self.pay.call(asyncio.sleep)),
            "classifying a result": self.pay.guard(int, classify=interrupt),
            "classifying an error": self.pay.guard(lambda: 1 / 0, classify=interrupt),
            "following a future": self.pay.guard(type("Future", (), {"add_done_callback": interrupt})),
            "fallback": self.pay.guard(lambda: 1 / 0, fallback=interrupt, on_failure=True),
        }.items():
            with self.subTest(name), self.assertRaises((TypeError, KeyboardInterrupt)):
                try:
                    call()
                finally:
                    self.assertEqual(self.held(), 0)

    def test_an_interrupted_drill_delay_frees_the_worker_of_a_shared_pool(self) -> None:
        def is_interrupted() -> bool:
            try:
                return self.pay.call(bool)
            except KeyboardInterrupt:
                return True

        agent = self.agent()
        with (
            mock.patch.object(sizes, "current", return_value=sizes.Size(3, sizes.SERVER, group=7, threads=1)),
            mock.patch("breakerd.client._has_waited", side_effect=KeyboardInterrupt),
        ):
            self.start(agent.socket)
            command = [PROGRAM.with_name("breakerctl"), "--socket", agent.socket, "drill", "pay", "--delay=2s", "--for=1m"]
            drill = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            self.addCleanup(drill.wait)
            self.addCleanup(drill.kill)
            wait_for("a delayed call", is_interrupted)
        self.flush(self.caller)
        self.assertEqual([use["held"] for use in agent.service("pay")["workers"]], [0])

    def test_an_invalid_variable_is_logged_once_and_ignored(self) -> None:
        with self.assertLogs("breakerd") as logs:
            for text, size in ((" 8 ", 8), ("", None), ("0", None), ("0", None), ("1_0", None), ("1000001", None)):
                with mock.patch.dict(os.environ, BREAKERD_WORKERS=text):
                    self.assertEqual((sizes.explicit(None), sizes.explicit(2)), (size, 2))
        self.assertEqual(len(logs.output), 3)
        self.assertRaises(ValueError, breakerd.Client, workers=0)
