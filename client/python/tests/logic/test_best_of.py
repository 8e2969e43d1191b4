"""`BestOf` learns to call the function that succeeds first."""

import asyncio
import itertools
import unittest
from unittest import mock

import breakerd


class Best(unittest.TestCase):
    """Functions with different success rates."""

    def setUp(self) -> None:
        self.enterContext(mock.patch("breakerd.best_of.monotonic", itertools.count(step=1e-5).__next__))

    def test_healthy_function_is_preferred_also_after_recovery(self) -> None:
        calls = {"a": 0, "b": 0}
        down = "a"

        def ask(name: str) -> str:
            calls[name] += 1
            if name == down:
                raise ConnectionError(name)
            return name

        best = breakerd.BestOf(lambda: ask("a"), lambda: ask("b"), seed=1)
        self.assertEqual({best() for _ in range(500)}, {"b"})
        self.assertLess(calls["a"], 50)
        down = "b"
        self.assertEqual({best() for _ in range(500)}, {"a"})
        self.assertLess(calls["b"], 700)

    def test_rejection_is_not_recorded_and_last_error_is_raised(self) -> None:
        def refused() -> None:
            raise breakerd.Rejected("payments", "open", "its calls fail", "own", None)

        def broken() -> None:
            raise ValueError("broken")

        best = breakerd.BestOf(broken, broken)
        self.assertRaises(ValueError, best)
        best = breakerd.BestOf(refused)
        self.assertRaises(breakerd.Rejected, best)
        self.assertEqual((best._known[0].good, best._known[0].bad), (0, 0))
        self.assertRaises(ValueError, breakerd.BestOf)

    def test_async_functions_are_awaited(self) -> None:
        async def fails(order: int) -> int:
            raise TimeoutError(order)

        async def answers(order: int) -> int:
            return -order

        for functions in ((fails, answers), (lambda order: fails(order), lambda order: answers(order))):
            best = breakerd.BestOf(*functions, seed=1)

            async def ask(best: breakerd.BestOf = best) -> list[int]:
                return [await best(order) for order in range(100)]

            self.assertEqual(asyncio.run(ask()), [-order for order in range(100)])
            self.assertGreater(best._known[1].good, 15)
            self.assertGreater(best._known[0].bad, 0)
