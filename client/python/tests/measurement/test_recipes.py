"""The share of critical calls that the recipe for optional calls saves in an overload."""

import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import breakerd

from ..stage import Measurement, wait_for
from ..system.test_recipes import run, section


class OptionalCalls(Measurement):
    RECIPE = section("Optional calls")
    CRITICAL_CALLS = 20

    def served(self, text):
        """Counts the critical calls that are served beside a flood of optional ones. A quota stands in for an overload."""
        recipe = run(text, client=self.client(self.agent("rate_limit: {calls: 40, per: 1s}")), fetch=lambda path: [path])
        optional, has_ended, served = Counter(), threading.Event(), 0

        def flood():
            while not has_ended.wait(0.01):
                optional["served" if recipe.suggestions("tea") else "fallback"] += 1

        with ThreadPoolExecutor() as threads:
            floods = [threads.submit(flood) for _ in range(4)]
            try:
                wait_for("a shortage of permits", lambda: optional["served"] and optional["fallback"] >= 10)
                for _ in range(self.CRITICAL_CALLS):
                    time.sleep(0.07)
                    try:
                        served += recipe.price("tea") == ["/prices/tea"]
                    except breakerd.Rejected:
                        continue
            finally:
                has_ended.set()
        for ended in floods:
            ended.result()
        return served

    def test_critical_calls_go_first(self):
        self.assertGreaterEqual(self.served(self.RECIPE), 0.8 * self.CRITICAL_CALLS)

    def test_without_the_wait_they_do_not(self):
        self.assertLess(self.served(self.RECIPE.replace(", wait=0.05", "")), 0.8 * self.CRITICAL_CALLS)
