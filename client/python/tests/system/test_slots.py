"""An outer guard keeps its slot of `max_concurrent`."""

import asyncio
import contextvars
import gc

import breakerd

from ..stage import PATIENCE, wait_for
from .test_nesting import succeeds, work
from .test_wait import WaitStage


class Slots(WaitStage):
    def setUp(self):
        self.start()
        self.plain.call(int)

    def is_free(self):
        return contextvars.Context().run(succeeds, self.plain.call, work, False)

    def test_the_slot_stays_taken_between_inner_calls(self):
        def transaction():
            for fails in (False, True, False):
                self.assertEqual((succeeds(self.plain.call, work, fails), self.is_free()), (not fails, False))
            self.caller.service("pay/1", wait=0).call(int)

        self.plain.call(transaction)
        self.plain.call(lambda: [self.plain.call(transaction) for _ in range(2)])
        self.assertTrue(self.is_free())

    def test_a_leaked_guard_frees_its_slot(self):
        def leak():
            self.plain.acquire().__enter__()
            succeeds(self.plain.call, work, True)

        contextvars.Context().run(leak)
        gc.collect()
        wait_for("the slot", self.is_free)

    def test_a_borrower_keeps_the_slot_after_the_outer_guard(self):
        with self.plain.acquire():
            self.plain.call(int)
            inner = self.plain.acquire_for_guard()
        self.assertFalse(self.is_free())
        inner.success()
        self.assertTrue(self.is_free())

    def test_no_call_is_honoured_beside_a_transaction_that_has_the_slot(self):
        with self.plain.acquire():
            parallel = contextvars.copy_context()
            with self.plain.acquire():
                succeeds(self.plain.call, work, True)
                self.assertRaises(breakerd.Rejected, parallel.run, self.plain.call, int)
                self.plain.call(int)

    def test_waiting_inner_calls_run_in_turn_before_outside_ones(self):
        async def query(number):
            order.append((number, "begin"))
            await asyncio.sleep(0.002)
            order.append((number, "end"))

        async def fan_out(function, numbers):
            await asyncio.gather(*(self.pay.call(function, number) for number in numbers))

        async def transaction(number):
            await fan_out(query, [number] * 5)

        async def batch(first):
            await fan_out(transaction, (first, first + 1))

        order = []
        asyncio.run(asyncio.wait_for(fan_out(batch, (0, 2)), PATIENCE / 2))
        self.assertEqual(order, [(number, step) for number in range(4) for step in ("begin", "end") * 5])


class SlotsWithoutAgent(Slots):
    def setUp(self):
        super().setUp()
        self.host.kill()
