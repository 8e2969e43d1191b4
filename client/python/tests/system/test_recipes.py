"""Runs the recipes for optional calls and for tenants from `agent/docs/recipes.md`, with a real agent."""

import os
import re
import socket
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

import requests

import breakerd

from . import test_http
from ..stage import ROOT, Agent, Stage, wait_for

PAGE = (ROOT / "../../agent/docs/recipes.md").read_text()


def section(heading):
    return PAGE.split(f"\n## {heading}\n")[1].partition("\n## ")[0]


def run(text, **names):
    exec(text.split("```python")[1].partition("```")[0], names)
    return SimpleNamespace(**names)


class OptionalCalls(Stage):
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


class Receiver(test_http.Web):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()


class Tenants(Stage):
    RECIPE = section("Tenants that fail independently")

    def load(self, text, config="circuit_breaker: {}"):
        self.host = Agent(config=config)
        self.addCleanup(self.host.remove)
        patch = mock.patch.dict(os.environ, {"BREAKERD_SOCKET": str(self.host.socket), "no_proxy": "*"})
        patch.start()
        self.addCleanup(patch.stop)
        # Only the deadline changes, to one that suits a busy machine.
        self.recipe = run(text.replace("Client(", "Client(deadline=5, "), breakerd=breakerd, requests=requests)
        self.addCleanup(self.recipe.client.close)
        refusing = socket.socket()
        self.addCleanup(refusing.close)
        refusing.bind(("127.0.0.1", 0))
        self.dead = [SimpleNamespace(id=number, url=f"http://127.0.0.1:{refusing.getsockname()[1]}") for number in range(12)]
        self.healthy = SimpleNamespace(id=100, url=f"http://{test_http.Http.web(self, Receiver)}")

    def deliver(self, customer):
        try:
            self.recipe.deliver(customer, {"order": 1})
        except breakerd.Rejected as rejected:
            return f"rejected by {rejected.service}"
        except requests.ConnectionError:
            return "failed"
        finally:
            self.recipe.client.flush()
        return "delivered"

    def test_dead_customers_cost_a_healthy_one_nothing(self):
        self.load(self.RECIPE)
        rejected = set()

        def deliver_to_all():
            rejected.update(customer.id for customer in self.dead if self.deliver(customer) != "failed")
            self.assertEqual(self.deliver(self.healthy), "delivered")
            return len(rejected) == len(self.dead)

        wait_for("a trip for each dead customer", deliver_to_all)

    def test_under_a_parent_they_do(self):
        self.load(self.RECIPE.replace('f"hook-', 'f"hooks/'))

        def deliver_to_all():
            return [self.deliver(customer) for customer in [*self.dead, self.healthy]][-1]

        wait_for("a rejection by the parent", lambda: deliver_to_all() == "rejected by hooks")

    def test_one_pattern_gives_all_customers_a_policy(self):
        pattern = re.search(r"The pattern `(.*?)`", self.RECIPE)[1]
        self.load(self.RECIPE, f"services:\n  {pattern}:\n    circuit_breaker: {{failure_threshold: 2, recovery_timeout: 1m}}")
        for customer in self.dead[:3]:
            self.assertEqual(
                [self.deliver(customer) for _ in range(3)], ["failed", "failed", f"rejected by hook-{customer.id}"]
            )
