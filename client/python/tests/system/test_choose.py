"""Calls to chosen instances."""

import asyncio
import contextvars
import os
import threading
import time
from contextlib import suppress
from unittest import mock

import anyio

import breakerd
from breakerd.choose import instances, weights
from breakerd.outcome.results import SUCCESS
from breakerd.pool import pool, reserve

from ..logic.test_choose import ALL, picks, refuse, refuse_async
from ..stage import PATIENCE, wait_for
from ..windows import WIDEN
from .test_wait import WaitStage

FORK = """
import os, breakerd
pay = breakerd.Client(deadline=PATIENCE).service("pay")
child = pay.choose(["a", "b", "c"], lambda _: os.fork())
if child:
    os.waitpid(child, 0)
print("".join(pay.choose(["a", "b", "c"], str) for _ in range(64)))
"""


class WithAgent(WaitStage):
    def test_a_forced_open_instance_is_skipped_silently(self):
        self.start("")
        self.host.ask("force-open", "pay/a")
        events = []
        self.caller.listen(events.append)
        self.assertEqual(picks(self.plain.choose_in_order, 2) + picks(self.pay.choose_in_order, 2), "bbbb")
        self.assertEqual(set(picks(self.plain.choose, 60)), {"b", "c"})
        self.assertEqual(asyncio.run(self.plain.choose_in_order(ALL, refuse_async)), "b")
        self.assertEqual((events, self.caller.counters.rejected), ([], 0))
        for service in (self.plain, self.brief):
            with self.assertRaises(breakerd.Rejected) as caught:
                service.choose(["a"], self.fail)
            self.assertEqual((caught.exception.service, caught.exception.code), ("pay/a", "operator"))
        self.assertEqual((len(events), self.caller.counters.rejected), (2, 2))

    def test_a_rejection_by_the_service_counts_once(self):
        self.start("")
        self.host.ask("force-open", "pay")
        self.assertRaisesRegex(breakerd.Rejected, "calls to pay are", self.plain.choose, ALL, self.fail)
        self.assertEqual(self.caller.counters.rejected, 1)

    def test_a_waiting_call_takes_any_instance_that_returns(self):
        async def generate(instance):
            yield instance

        async def read():
            return "".join([letter async for letter in self.pay.choose(ALL, generate)])

        self.start("")
        for instance in ALL:
            self.host.ask("force-open", f"pay/{instance}")
        calls = [
            self.threads.submit(self.pay.choose_in_order, ALL, str),
            self.threads.submit(anyio.run, self.pay.choose, ALL, refuse_async, backend="trio"),
            self.threads.submit(anyio.run, read),
        ]
        wait_for("the calls to wait", lambda: self.waiting() == 3)
        self.host.ask("reset", "pay/c")
        self.assertEqual([call.result(PATIENCE) for call in calls], ["c"] * 3)

    def test_a_forked_child_makes_its_own_choices(self):
        self.start("")
        self.host.ask("force-open", "pay/a")
        child, parent = self.output(WIDEN + FORK).decode().split()
        self.assertEqual((set(child), set(parent)), ({"b", "c"}, {"b", "c"}))
        self.assertNotEqual(child, parent)

    def test_only_a_rejection_by_the_reserve_skips_an_instance(self):
        self.start("", workers=1)
        self.patch(mock.patch.object(self.caller, "_weights", return_value=(weights.Weights({}, guards_all=True), None)))
        self.plain.choose_in_order(ALL, str)
        self.patch(mock.patch.object(breakerd.Service, "_acquire_at_once", return_value=None))
        for service in (self.plain, self.pay):
            for admission, chosen in ((time.monotonic_ns(), "a"), (reserve.REJECT, "b")):
                with mock.patch.object(pool.Worker, "admit", side_effect=[admission, reserve.ALLOW]):
                    self.assertEqual(service.choose_in_order(ALL, str), chosen)


class WithWeights(WaitStage):
    def setUp(self):
        self.start("")

    def weights(self):
        return self.caller._weights("pay", len(ALL))[0]

    def test_failures_that_only_inner_guards_see_move_all_clients_and_trip_nothing(self):
        def swallow(instance):
            for _ in range(15):
                with suppress(ConnectionRefusedError):
                    self.plain.call(refuse, instance)

        picks(self.plain.choose, 30)
        self.plain.choose_in_order(ALL, swallow)
        self.flush(self.caller)
        self.assertEqual(self.plain.state(), "closed")
        other = self.client(self.host).service("pay")
        wait_for("the backup", lambda: picks(other.choose_in_order, 5, refuse) == "bbbbb")

    def test_healthy_calls_count_once_and_need_no_round_trip(self):
        calls = len(picks(self.plain.choose, 1)) + self.by_page(self.plain)
        converse = self.spy("_converse")
        calls += len(picks(self.plain.choose, 50))
        converse.assert_not_called()
        self.assertEqual(self.host.counted("pay", calls)["window"]["total"], calls)
        self.assertEqual(sum(self.host.service(f"pay/{instance}")["granted"] for instance in ALL), 0)

    def test_a_hanging_call_is_reported_once_without_further_calls(self):
        wait_for("the usual latency", lambda: picks(self.plain.choose, 10) and self.weights().slow_after)
        report, released = self.patch(mock.patch.object(weights.Subscription, "report")), threading.Event()
        call = self.threads.submit(self.plain.choose, ["d"], lambda _: released.wait(PATIENCE))
        wait_for("the report", lambda: report.called)
        released.set()
        call.result()
        ended = mock.call("d", (SUCCESS, *[mock.ANY] * 4), was_overdue=True)
        self.assertEqual(report.call_args_list, [mock.call("d", None), ended])

    def test_a_new_connection_awaits_the_weights(self):
        self.assertEqual(picks(self.plain.choose_in_order, 1), "a")
        self.host.kill()
        self.host.start()
        self.host.ask("force-open", "pay/a")
        self.assertEqual(picks(self.plain.choose_in_order, 1), "b")


class WithoutAgent(WaitStage):
    def test_a_dead_instance_gets_only_trial_calls(self):
        for local_breaker in (True, False):
            pay = breakerd.Client(os.devnull, local_breaker=local_breaker).service("pay")
            self.assertEqual(picks(pay.choose_in_order, 8, refuse), "aaaaabbb")
            self.assertNotIn("a", picks(pay.choose, 50))
        with mock.patch.object(instances, "TRIAL_INTERVAL", 0):
            self.assertEqual(picks(pay.choose_in_order, 1), "a")
        self.assertEqual(picks(pay.choose_in_order, 2), "aa")

    def test_instances_share_the_last_max_concurrent(self):
        self.start(local_breaker=True)
        self.plain.choose(ALL, str)
        wait_for("the limit", self.plain._has_max_concurrent)
        self.host.kill()
        wait_for("the loss", lambda: self.caller._weights("pay", len(ALL))[0].is_local)
        with self.assertRaisesRegex(breakerd.Rejected, "max_concurrent"):
            self.plain.choose(ALL, lambda _: contextvars.Context().run(self.plain.choose, ALL, str))
