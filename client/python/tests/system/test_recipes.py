"""Runs the recipes for optional calls and for tenants from `agent/docs/recipes.md`, with a real agent."""

import os
import re
import socket
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

import requests

import breakerd

from ..stage import PATIENCE, ROOT, Agent, Stage, wait_for
from . import test_http

PAGE = (ROOT / "../../agent/docs/recipes.md").read_text()


def section(heading):
    return PAGE.split(f"\n## {heading}\n")[1].partition("\n## ")[0]


def run(text, **names):
    exec(text.split("```python")[1].partition("```")[0], names)
    return SimpleNamespace(**names)


class OptionalCalls(Stage):
    def load(self, wait):
        self.host = self.agent()
        self.caller = self.client(self.host)
        self.host.ask("force-open", "catalog")
        return run(
            section("Optional calls").replace("wait=0.05", f"wait={wait}"), client=self.caller, fetch=lambda path: [path]
        )

    def test_an_optional_call_falls_back_after_its_wait(self):
        self.assertEqual(self.load(0.05).suggestions("tea"), [])

    def test_a_critical_call_passes_the_optional_ones_that_wait(self):
        recipe = self.load(PATIENCE)
        # No waiting call gets its turn.
        with ThreadPoolExecutor() as threads, mock.patch("breakerd.wait.queues.Lane.head", return_value=None):
            optional = threads.submit(recipe.suggestions, "tea")
            wait_for("the call to wait", self.caller._queues.has_calls)
            self.host.ask("reset", "catalog")
            self.assertEqual((recipe.price("tea"), optional.done()), (["/prices/tea"], False))
            self.caller.close()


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
        self.recipe = run(text.replace("Client(", f"Client(deadline={PATIENCE}, "), breakerd=breakerd, requests=requests)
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
            self.recipe.client.flush(PATIENCE)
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
        self.load(self.RECIPE, f"services:\n  {pattern}:\n    circuit_breaker: {{failure_threshold: 2, recovery_timeout: 10m}}")
        for customer in self.dead[:3]:
            self.assertEqual(
                [self.deliver(customer) for _ in range(3)], ["failed", "failed", f"rejected by hook-{customer.id}"]
            )
