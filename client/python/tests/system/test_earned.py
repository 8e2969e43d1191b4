"""Retries beyond the budget."""

import asyncio
from contextlib import suppress
from unittest import mock

import httpx
import tenacity

from breakerd.repeat import earned

from ..stage import PATIENCE, Stage, wait_for
from .test_nesting import COUNTING


class Plugin(Stage):
    def setUp(self) -> None:
        self.host = self.agent(COUNTING)
        self.caller = self.client(self.host)
        self.pay = self.caller.service("pay")
        self.retries = self.pay.retries(2, backoff=0)

    def attempts(self, *endings: object, name: str = "pay") -> int:
        function = mock.Mock(side_effect=endings)
        with suppress(OSError):
            tenacity.Retrying(retry=self.retries.retry)(self.caller.service(name).call, lambda: function())
        self.caller.flush(PATIENCE)
        return function.call_count

    def earn(self, name: str = "pay") -> None:
        """Spends the budget on retries that help."""
        failures = (OSError, httpx.Response(500)) * 10
        self.assertEqual([self.attempts(failure, 1, name=name) for failure in failures], [2] * 20)
        self.caller._budgets.spend = lambda _: False

    def test_retries_that_help_outlast_the_budget_without_a_page(self) -> None:
        self.caller = self.asking_client(self.host)
        self.retries = self.caller.service("pay").retries(2)
        self.earn()

    def test_an_endpoint_earns_for_its_service(self) -> None:
        self.earn("pay/charge")

    def test_signs_of_an_overload_get_no_earned_retry(self) -> None:
        self.earn()
        with mock.patch.multiple(earned, QUICK_US=0, QUICK_FACTOR=0):
            self.assertEqual([self.attempts(slow, 1) for slow in (OSError, httpx.Response(500))], [1, 1])
        for failure in (
            httpx.Response(503),
            httpx.Response(500, headers={"Retry-After": "1"}),
            TimeoutError,
            httpx.Response(429),
        ):
            self.assertEqual([self.attempts(OSError, 1), self.attempts(failure, 1)], [2, 1], failure)

    def test_ten_failures_in_a_row_end_them_until_any_call_succeeds(self) -> None:
        self.earn()
        for _ in range(10):
            self.pay.acquire().failure("connect")
        self.flush(self.caller)
        self.assertEqual(self.attempts(OSError, 1), 1)
        self.pay.call(int)
        self.flush(self.caller)
        self.assertEqual(self.attempts(OSError, 1), 2)

    def test_they_need_an_agent(self) -> None:
        self.earn()
        self.host.kill()
        wait_for("the loss", lambda: not self.caller.service("other").acquire().guarded)
        self.assertEqual(self.attempts(OSError, 1), 1)

    def test_the_success_of_another_request_is_not_that_of_a_retry(self) -> None:
        @tenacity.retry(retry=self.retries.retry)
        @self.pay.guard
        async def get(status: int) -> httpx.Response:
            await asyncio.sleep(0)
            return httpx.Response(status)

        async def main() -> None:
            await asyncio.gather(*map(get, (500, 200) * 5))

        asyncio.run(main())
        self.assertEqual(self.host.counted("pay", 15)["window"]["failed"], 10)
        self.assertEqual(self.caller._earnings["pay"].score, 0)

    def test_the_answer_of_a_fallback_is_no_success(self) -> None:
        def trip(_seconds: float) -> None:
            self.host.ask("force-open", "pay")
            wait_for("the override", lambda: self.pay.state() == "forced_open")

        call = self.pay.guard(lambda: httpx.Response(500), fallback=lambda: "later")
        self.assertEqual(tenacity.Retrying(trip, retry=self.retries.retry)(call), "later")
        self.assertEqual(self.caller._earnings["pay"].score, 0)
