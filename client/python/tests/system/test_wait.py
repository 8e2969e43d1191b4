"""Calls that wait for their permits."""

import asyncio
import contextlib
import contextvars
import math
import os
import pickle
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import anyio
import httpx
import requests
import tenacity
from celery.exceptions import SoftTimeLimitExceeded

import breakerd
from breakerd.base import wire
from breakerd.link import session
from breakerd.outcome.results import ABANDONED, CANCELLED
from breakerd.pool import pool
from breakerd.testing import FakeClient
from breakerd.wait import queues
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter

from ..stage import DEADLINE, PATIENCE, ROOT, Stage, wait_for
from ..windows import WIDEN

GEVENT = f"""
from gevent import monkey; monkey.patch_all()
{WIDEN}
import gevent, breakerd
pay, order = breakerd.Client(deadline=PATIENCE, wait=PATIENCE).service("pay"), []
permit = pay.acquire()
calls = [gevent.spawn(pay.call, order.append, number) for number in range(5)]
while pay._client._queues._calls < 5:
    gevent.sleep(0.01)
calls[0].kill()
permit.success()
gevent.joinall(calls)
print(*sorted(order))
"""
CELERY = """
import celery, os, signal, threading, time, breakerd
app = celery.Celery(broker="memory://", broker_transport_options={"polling_interval": 0.02})
client = breakerd.Client(deadline=PATIENCE, wait=PATIENCE)

def expire():
    while not client._queues._calls:
        time.sleep(0.01)
    # As the pool does at the limit.
    signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

@app.task(soft_time_limit=PATIENCE)
def task():
    threading.Thread(target=expire, daemon=True).start()
    try:
        client.service("pay").guard(int, fallback=int, on_failure=True)()
    except Exception as error:
        os.write(1, f"{type(error).__name__} {client._queues._calls} {client.counters.rejected}".encode())
    os.kill(os.getppid(), signal.SIGTERM)

celery.signals.worker_ready.connect(lambda **_: task.delay(), weak=False)
app.worker_main(["--quiet", "worker", "--concurrency=2", "--without-mingle"])
"""


class WaitStage(Stage):
    def start(self, policy="max_concurrent: 1", **options):
        self.is_adaptive = "workers" in options
        self.host, self.threads = self.agent(policy), ThreadPoolExecutor(20)
        self.caller = breakerd.Client(self.host.socket, DEADLINE, wait=PATIENCE, **options)
        self.addCleanup(self.caller.close)
        self.addCleanup(self.threads.shutdown)
        self.pay, self.plain, self.brief = (self.caller.service("pay", wait=wait) for wait in (None, 0, 0.1))

    def patch(self, patch):
        self.addCleanup(patch.stop)
        return patch.start()

    def spy(self, name):
        return self.patch(mock.patch.object(session.Session, name, autospec=True, side_effect=getattr(session.Session, name)))

    def occupy(self):
        """Takes a slot for another client and context."""
        return contextvars.Context().run(self.client(self.host).service("pay").acquire)

    def waiting(self):
        return self.caller._queues._calls

    def enqueue(self, function, *args):
        before, call = self.waiting(), self.threads.submit(self.pay.call, function, *args)
        wait_for("the call to wait", lambda: self.waiting() > before)
        return call

    async def until_waiting(self, calls):
        await anyio.to_thread.run_sync(wait_for, "waiting calls", lambda: self.waiting() == calls)

    def output(self, program):
        env = {**os.environ, "BREAKERD_SOCKET": str(self.host.socket)}
        return subprocess.run(
            [sys.executable, "-c", program], cwd=ROOT, env=env, capture_output=True, timeout=2 * PATIENCE
        ).stdout


class Waiting(WaitStage):
    def test_calls_go_in_order(self):
        self.start()
        permit, order = self.occupy(), []
        for number in range(6):
            self.enqueue(order.append, number)
        permit.success()
        self.threads.shutdown()
        self.assertEqual((order, self.caller.counters.rejected), (list(range(6)), 0))

    def test_closing_rejects_the_waiting_calls(self):
        self.start()
        self.host.ask("force-open", "pay")
        calls = [self.enqueue(int) for _ in range(6)]
        self.caller.close()
        self.assertEqual([call.exception(PATIENCE / 2).code for call in calls], ["operator"] * 6)

    def test_a_call_whose_attempt_is_cut_short_by_closing_is_not_sent(self):
        def close(*_):
            self.caller.close()
            raise OSError

        self.start()
        self.patch(mock.patch.object(session.Session, "ask", close))
        self.assertRaises(breakerd.Rejected, self.pay.call, self.fail)

    def test_a_waiting_call_reconnects_despite_the_backoff(self):
        self.start(local_breaker=breakerd.LocalBreaker(1, 600))
        self.host.kill()
        self.pay.acquire().failure("connect")
        self.caller._not_before = math.inf
        call = self.enqueue(int)
        self.host.start()
        self.assertEqual(call.result(), 0)

    def test_expiry_causes_one_rejection_event_and_fallback(self):
        self.start("failure_threshold: 1, recovery_timeout: 10m")
        self.plain.acquire().failure("connect")
        self.caller.flush(PATIENCE)
        events = []
        self.caller.listen(events.append)
        self.assertEqual(self.brief.guard(int, fallback=lambda: "instead")(), "instead")
        self.caller.flush(PATIENCE)
        self.assertEqual((len(events), self.caller.counters.rejected), (1, 1))
        self.assertLess(events[0].error.retry_after, 599.91)

    def test_too_many_calls_are_rejected_at_once(self):
        self.start()
        self.patch(mock.patch.object(queues, "CALLS_MAX", 1))
        permit, call = self.occupy(), self.enqueue(int)
        self.assertRaises(breakerd.Rejected, self.pay.acquire)
        permit.success()
        call.result()

    def test_calls_leave_gradually_when_the_agent_is_lost(self):
        self.start("")
        self.host.ask("force-open", "pay")
        calls = [self.enqueue(time.monotonic) for _ in range(11)]
        lost_at = time.monotonic()
        self.host.kill()
        self.assertGreater(calls[-1].result() - lost_at, 0.5 * math.log(2))

    def test_a_call_supplies_the_probe_of_a_local_breaker(self):
        self.start(local_breaker=breakerd.LocalBreaker(1, 0.2))
        self.host.kill()
        self.pay.acquire().failure("connect")
        self.pay.call(int)
        self.assertEqual((self.pay.state(), self.caller.counters.rejected), ("closed", 0))

    def test_tasks_wait_in_order_and_can_be_cancelled(self):
        async def run():
            permit, order, scopes = self.occupy(), [], [anyio.CancelScope() for _ in range(4)]

            async def call(number):
                with scopes[number]:
                    async with self.caller.service("pay", wait=math.inf).acquire_async():
                        order.append(number)

            async with anyio.create_task_group() as tasks:
                for number in range(4):
                    tasks.start_soon(call, number)
                    await self.until_waiting(number + 1)
                scopes[0].cancel()
                await self.until_waiting(3)
                with self.assertRaises(TimeoutError), anyio.fail_after(0.1):
                    await self.pay.call(anyio.sleep, 0)
                self.assertEqual(self.caller.counters.rejected, 0)
                with self.assertLogs("breakerd") as logs:
                    for _ in range(2):
                        self.assertRaises(breakerd.Rejected, self.pay.acquire)
                permit.success()
            return order, len(logs.output)

        for backend in ("asyncio", "trio"):
            self.start()
            self.assertEqual(anyio.run(run, backend=backend), ([1, 2, 3], 1))

    def test_an_async_generator_waits_when_it_is_read(self):
        async def items():
            yield "fresh"

        async def instead():
            yield "instead"

        async def enter(function):
            async with contextlib.asynccontextmanager(function)() as item:
                return item

        async def run():
            permit, call = self.occupy(), asyncio.create_task(enter(self.pay.guard(items)))
            first = await enter(self.brief.guard(items, fallback=instead, on_failure=True))
            permit.success()
            return first, await call

        self.start()
        self.assertEqual(asyncio.run(run()), ("instead", "fresh"))

    def test_inner_guards_do_not_wait_for_the_slot_of_outer_ones(self):
        async def fan_out():
            await asyncio.gather(*(self.pay.call(asyncio.sleep, 0.01) for _ in range(4)))

        async def outer():
            await self.pay.call(fan_out)

        self.start()
        asyncio.run(self.plain.call(outer))
        permit = self.pay.acquire()
        self.pay.call(int)
        permit.success()
        self.caller.flush(PATIENCE)
        self.assertEqual(self.host.service("pay")["window"]["total"], 5)

    def test_a_borrower_passes_the_queue(self):
        self.start()
        with self.pay.acquire():
            call = self.enqueue(int)
            self.pay.call(int)
            self.assertFalse(call.done())
        call.result()

    def test_the_wait_is_neither_latency_nor_a_timeout(self):
        self.start()
        permit, reports = self.occupy(), self.spy("report")
        call = self.enqueue(self.pay.call, mock.Mock(side_effect=SoftTimeLimitExceeded))
        self.assertRaises(breakerd.Rejected, self.brief.acquire)
        freed_at = time.monotonic()
        permit.cancel()
        self.assertRaises(SoftTimeLimitExceeded, call.result)
        self.assertEqual([report.args[2][0] for report in reports.call_args_list], [CANCELLED, ABANDONED])
        self.assertLess(reports.call_args.args[2][1] / 1e6, time.monotonic() - freed_at)

    def test_calls_wait_for_the_reserve_and_hold_workers(self):
        self.patch(mock.patch.dict(pool._pools, clear=True))
        self.start(workers=4)
        self.host.kill()
        for _ in range(30):
            self.plain.call(int)
        permits, account = [self.plain.acquire() for _ in range(3)], self.plain._account
        with self.assertLogs("breakerd") as logs, self.assertRaisesRegex(breakerd.Rejected, "reserved"):
            self.brief.acquire()
        self.assertIn("hold 4 of 4 workers", logs.output[0])
        self.assertEqual((account.rejected, self.caller.counters.rejected), (1, 1))
        call = self.enqueue(int)
        self.assertEqual(account.pool.queued, 1)
        permits.clear()
        call.result()
        self.assertEqual((account.pool.queued, account.pool.half), (0, 2))

    def test_a_job_retries_through_an_outage(self):
        self.start("failure_threshold: 1, recovery_timeout: 50ms, ramp: off")
        retries, work = self.pay.retries(backoff=0), mock.Mock(side_effect=[OSError, OSError, 7])
        self.assertEqual(tenacity.Retrying(retry=retries.retry, wait=retries.wait)(self.pay.call, work), 7)

    def test_adapters_have_their_own_wait(self):
        self.start()
        self.host.ask("force-open", "pay")
        client, transport = self.client(self.host), httpx.MockTransport(lambda _: httpx.Response(200))
        self.patch(mock.patch("requests.adapters.HTTPAdapter.send", side_effect=AssertionError))
        adapter = pickle.loads(pickle.dumps(BreakerAdapter(client, wait=0.1)))
        self.addCleanup(adapter._client.close)
        for get in (
            lambda url: adapter.send(requests.Request("GET", url).prepare()),
            guard(guard(httpx.Client(transport=transport), client), client, wait=0.1).get,
            lambda url: asyncio.run(guard(httpx.AsyncClient(transport=transport), client, wait=0.1).get(url)),
        ):
            began = time.monotonic()
            self.assertRaises(breakerd.Rejected, get, "http://pay/")
            self.assertGreaterEqual(time.monotonic() - began, 0.1)

    def test_a_child_does_not_wait_behind_the_calls_of_its_parent(self):
        self.start()
        permit, call = self.occupy(), self.enqueue(int)
        if not (child := os.fork()):
            try:
                signal.alarm(int(PATIENCE / 2))
                os._exit(self.pay.call(int))
            finally:
                os._exit(1)
        permit.success()
        self.assertEqual((call.result(), os.waitpid(child, 0)[1]), (0, 0))


class Option(WaitStage):
    def test_values_are_checked_and_a_test_double_never_waits(self):
        fake = FakeClient(wait=10**400)
        for wait in (-1, math.nan, "1", True):
            self.assertRaises((TypeError, ValueError), breakerd.Client, wait=wait)
            self.assertRaises((TypeError, ValueError), fake.service, "pay", wait=wait)
            self.assertRaises((TypeError, ValueError), BreakerAdapter, fake, wait=wait)
        fake.open_breaker("pay")
        self.assertRaises(breakerd.Rejected, fake.service("pay", wait=math.inf).acquire)

    def test_the_agent_learns_of_callers_first_and_counts_one_rejection(self):
        self.start()
        self.host.ask("force-open", "pay")
        sent, header = self.spy("_send_frame"), b"\xfd\1" + wire.pack("tn", "pay", 500_000)
        self.assertRaises(breakerd.Rejected, self.caller.service("pay", wait=0.5).acquire)
        self.flush(self.caller)
        frames = [call.args[1] for call in sent.call_args_list if call.args[1][0] == 253]
        self.assertEqual(frames[0], header + b"\0\0")
        self.assertIn(header + b"\1\0", frames)
        self.assertEqual(self.host.service("pay")["rejected"], 1)
        wait_for("the end of the reports", lambda: not self.caller._queues.active)

    def test_greenlets_wait(self):
        self.start()
        self.assertEqual(self.output(GEVENT), b"1 2 3 4\n")

    def test_the_soft_time_limit_of_celery_ends_a_wait(self):
        self.start()
        self.host.ask("force-open", "pay")
        self.assertIn(b"SoftTimeLimitExceeded 0 0", self.output(WIDEN + CELERY))
