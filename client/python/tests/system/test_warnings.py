"""Processes send their service name, so the agent learns which service depends on which."""

import os
import time
from unittest import mock

import breakerd

from ..stage import DEADLINE, Stage, end_after, wait_for


class Warnings(Stage):
    """One agent, and two processes' worth of clients."""

    def test_a_service_is_slow_because_of_the_one_it_waits_for(self) -> None:
        agent = self.agent()
        shop = breakerd.Client(agent.socket, DEADLINE, service_name="shop")
        with mock.patch.dict(os.environ, {"OTEL_SERVICE_NAME": "cart"}):
            cart = breakerd.Client(agent.socket, DEADLINE)
        self.addCleanup(shop.close)
        self.addCleanup(cart.close)

        def call(takes: float) -> None:
            with shop.service("cart").acquire() as outer, cart.service("stock").acquire() as inner:
                time.sleep(takes)
                for permit in (inner, outer):
                    end_after(permit, int(takes * 1e6))

        for _ in range(30):
            call(0.01)

        def causes() -> dict[str, str]:
            call(0.2)
            services = agent.ask("status")["services"]
            return {service["service"]: service["warning"]["first_cause"] for service in services if service["warning"]}

        found = wait_for("both warnings", lambda: (found := causes()) and len(found) == 2 and found)
        self.assertEqual(found, {"cart": "stock", "stock": "stock"})
