"""Guarded functions, and what their exceptions and answers say."""

import asyncio
import inspect

import breakerd

from ..stage import PATIENCE, Stage, wait_for


class Guard(Stage):
    """Typical application functions."""

    def test_guarded_functions_report_how_they_end(self) -> None:
        agent = self.agent("failure_threshold: 3, recovery_timeout: 10m")
        service = self.client(agent).service("payments")

        @service.guard
        def charge(amount: int) -> int:
            return 100 // amount

        @service.guard(fallback=lambda amount: -amount)
        async def charge_later(amount: int) -> int:
            async with asyncio.timeout(0 if amount else None):
                await asyncio.sleep(amount)
            return amount

        self.assertEqual((charge(5), charge.__name__, service.call(abs, -7)), (20, "charge", 7))
        self.assertEqual(asyncio.run(charge_later(0)), 0)
        self.assertTrue(inspect.iscoroutinefunction(charge_later))
        self.assertRaises(ZeroDivisionError, charge, 0)
        with self.assertRaises(TimeoutError):
            asyncio.run(charge_later(60))
        window = agent.counted("payments", 5)["window"]
        self.assertEqual((window["total"], window["failed"], window["timeouts"]), (5, 2, 1))
        self.assertRaises(ZeroDivisionError, charge, 0)
        wait_for("the breaker to open", lambda: agent.service("payments")["state"] == "open")
        self.assertRaises(breakerd.Rejected, charge, 1)
        self.assertEqual(asyncio.run(charge_later(9)), -9)
        charge_not = service.guard(lambda amount: amount, fallback=lambda amount: amount / 0)
        self.assertRaises(ZeroDivisionError, charge_not, 1)

        wait_for("the agent to know of both fallbacks", lambda: agent.history("payments", "fallbacks", "answered") == (2, 1))

    def test_the_policys_timeout_interrupts_an_async_function(self) -> None:
        agent = self.agent("timeout: 50ms")
        sleep = self.client(agent).service("payments").guard(asyncio.sleep, fallback=self.fail)
        self.assertRaises(TimeoutError, asyncio.run, sleep(PATIENCE))
        self.assertEqual(agent.counted("payments", 1)["window"]["timeouts"], 1)
