"""Choices with the option `repeatable`: races between attempts, and calls with an agent."""

import asyncio
import contextvars
import gc
import io
import math
import os
import weakref
from contextlib import suppress
from unittest import mock

import anyio

import breakerd
from breakerd.base import wire
from breakerd.choose import instances, weights
from breakerd.outcome.results import CANCELLED

from ..logic.test_repeatable import ALL, REFUSED, SUCCESS, RepeatStage, make_prompt, response
from ..stage import DEADLINE, PATIENCE

variable = contextvars.ContextVar("variable")


async def until(condition):
    with anyio.fail_after(PATIENCE):
        while not condition():  # noqa: ASYNC110 - nothing signals these conditions
            await anyio.sleep(0.001)


class RaceStage(RepeatStage):
    backend = "asyncio"

    async def race(self, function, **options):
        with anyio.fail_after(PATIENCE):
            return await self.pay.choose_in_order(ALL, function, repeatable=True, **options)

    async def frozen(self, instance):
        self.called.append(instance)
        await anyio.sleep(math.inf if instance == "a" else 0)
        return instance

    async def slow(self, instance):
        self.called.append(instance)
        await anyio.sleep(0.05)
        return instance

    def finish(self, function, *args):
        return anyio.run(function, *args, backend=self.backend)


class Asyncio(RaceStage):
    def test_a_frozen_instance_is_overtaken_and_then_left(self):
        for function in (self.frozen, lambda instance: self.frozen(instance)) * 2 + (self.frozen,):
            self.assertEqual(self.finish(self.race, function), "b")
        self.assertEqual(self.fake.outcomes("pay"), [SUCCESS] * 5)
        self.assertEqual(self.pay.choose_in_order(ALL, str), "b")

    def test_the_trial_of_a_failing_entry_is_never_late(self):
        for _ in range(5):
            self.choose(OSError(), "ok")
        primary = self.fake._instances_of("pay").get("a")
        self.called.clear()
        primary.used_at -= instances.TRIAL_INTERVAL
        self.assertEqual(self.choose(OSError(), "ok"), "ok")
        primary.used_at -= instances.TRIAL_INTERVAL
        self.assertEqual((self.finish(self.race, self.slow), self.called), ("a", ["a", "b", "a"]))

    def test_the_loser_counts_in_no_inner_or_outer_guard(self):
        inner = self.pay.guard(self.fake.service("host").guard(self.frozen))
        self.assertEqual(self.finish(self.pay.guard(self.race), inner), "b")
        self.assertEqual((self.fake.outcomes("pay"), self.fake.outcomes("host")), ([SUCCESS], [SUCCESS]))
        self.finish(self.pay.guard(self.race), self.frozen)
        self.assertEqual(self.fake.outcomes("pay"), [SUCCESS] * 2)

    def test_either_attempt_may_fail_while_the_other_runs(self):
        async def call(instance):
            self.called.append(instance)
            await until(lambda: len(self.called) == 2)
            if instance != healthy:
                raise ConnectionRefusedError
            await until(lambda: self.fake.outcomes("pay"))
            return instance

        for healthy in "ab":
            self.setUp()
            outer = self.pay.guard(self.race, fallback=self.fail, on_failure=True)
            self.assertEqual(self.finish(outer, self.pay.guard(call)), healthy)
            self.assertEqual(self.fake.outcomes("pay"), [REFUSED, SUCCESS])

    def test_a_timeout_is_repeated_before_the_fallback(self):
        async def call(instance):
            self.called.append(instance)
            raise TimeoutError

        self.assertEqual(self.finish(lambda: self.race(call, fallback=lambda: "".join(self.called), on_failure=True)), "ab")

    def test_a_stubborn_loser_is_not_awaited_and_its_result_is_closed(self):
        late, results = io.BytesIO(), []

        async def call(instance):
            with anyio.CancelScope(shield=True):
                while instance == "a" and not results:
                    with suppress(asyncio.CancelledError):
                        await anyio.sleep(0.001)
            variable.set(variable.get() + instance)
            return late if instance == "a" else instance

        async def main():
            variable.set("from ")
            results.append(await self.race(call))
            await until(lambda: late.closed)
            return variable.get()

        self.assertEqual((self.finish(main), self.fake.outcomes("pay")), ("from b", [SUCCESS]))

    def test_a_loser_is_cancelled_only_where_it_waits(self):
        async def call(instance):
            if instance == "b":
                return events[0].set()
            events.append(anyio.Event())
            await events[0].wait()
            for _ in range(100):
                await anyio.lowlevel.checkpoint()
            try:
                await anyio.sleep_forever()
            finally:
                events.clear()

        async def main():
            await self.race(call)
            await until(lambda: not events)

        events = []
        self.finish(main)

    def test_the_callers_cancellation_ends_both(self):
        async def call(instance):
            self.called.append(instance)
            try:
                await anyio.sleep_forever()
            finally:
                self.called.remove(instance)

        async def main():
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self.race, call)
                await until(lambda: len(self.called) == 2)
                tasks.cancel_scope.cancel()
            await until(lambda: not self.called)

        self.finish(main)
        self.assertEqual(self.fake.outcomes("pay"), [("abandoned", None)])

    def test_second_attempts_stop_when_they_do_not_win(self):
        async def call(instance):
            self.called.append(instance)
            await until(lambda: instance == "a" and len(self.called) % 2 == 0)

        for _ in range(5):
            self.finish(self.race, call)
        self.finish(self.race, self.slow)
        self.assertEqual(("".join(self.called), self.fake.outcomes("pay")), ("ab" * 5 + "a", [SUCCESS] * 6))

    def test_a_denied_call_asks_again(self):
        with mock.patch.object(self.fake, "_take_retry", side_effect=[None, None, mock.Mock()]):
            self.assertEqual(self.finish(self.race, self.frozen), "b")

    def test_a_dropped_result_is_freed_at_once(self):
        async def call(instance):
            return {await self.frozen(instance)}

        async def main():
            result = weakref.ref(await self.race(call))
            await until(lambda: result() is None)

        gc.disable()
        self.addCleanup(gc.enable)
        self.finish(main)


class Trio(Asyncio):
    backend = "trio"


class WithAgent(RaceStage):
    def connect(self, policy="", **options):
        self.running = self.agent(policy)
        self.real = self.client(self.running)
        self.pay = self.real.service("pay", **options)
        make_prompt(self.real)

    def test_the_agent_counts_second_attempts_and_hears_of_the_lateness(self):
        self.connect()
        real = weights.Subscription.report
        with mock.patch.object(weights.Subscription, "report", autospec=True, side_effect=real) as report:
            self.assertEqual(self.finish(self.race, self.frozen), "b")
        overdue, ended = [call for call in report.call_args_list if call.args[1] == "a"]
        self.assertEqual((overdue.args[2], ended.args[2][0], ended.kwargs), (None, CANCELLED, {"was_overdue": True}))
        self.flush(self.real)
        self.assertEqual(self.running.service("pay")["window"]["total"], 1)
        self.choose(OSError(), "ok")
        self.choose(response(500), response(500))
        self.flush(self.real)
        self.assertIn("1 of 2 after a failure, and 1 of 1 for late", str(self.running.ask("explain", "pay")))
        self.assertEqual((wire.SECOND_ATTEMPT + wire.pack("tnn", "pay", True, False)).hex(), "fd08037061790100")

    def test_a_refusal_is_silent_and_free(self):
        self.connect("max_concurrent: 1", wait=300)
        self.real.listen(listener := mock.Mock())
        for race in (self.race, self.pay.guard(self.race)):
            self.finish(race, self.slow)
        self.flush(self.real)
        self.assertEqual((self.called, self.real._budgets._spent, listener.call_count), (["a", "a"], {}, 0))
        self.assertEqual((self.real.counters.rejected, self.running.service("pay")["rejected"]), (0, 0))
        self.assertEqual(self.pay.call(self.choose, OSError(), "ok"), "ok")

    def test_a_job_needs_the_budget(self):
        self.connect(wait=300)
        while self.real._budgets.spend("pay"):
            pass
        self.assertEqual(self.choose(response(503), "ok").status_code, 503)

    def test_a_forked_child_repeats(self):
        self.connect()
        self.finish(self.race, self.frozen)
        if (child := os.fork()) == 0:
            try:
                make_prompt(self.real)
                os._exit((self.finish(self.race, self.frozen), self.choose(OSError(), "ok")) != ("b", "ok"))
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_it_needs_no_agent(self):
        agent = self.agent()
        agent.kill()
        for has_breaker in (False, True):
            self.pay = breakerd.Client(agent.socket, DEADLINE, local_breaker=has_breaker).service("pay")
            self.assertEqual(self.choose(OSError(), "ok"), "ok")
