"""`Client.flush` waits for the agent."""

import breakerd

from ..stage import PATIENCE, Stage


class Flush(Stage):
    def test_the_call_after_the_tenth_failure_is_refused(self):
        agent = self.agent("failure_threshold: 10")
        client = self.client(agent)
        store = client.service("store")
        for _ in range(5):
            agent.ask("reset", "store")
            for _ in range(10):
                store.acquire().failure("connect")
                self.flush(client)
            self.assertRaises(breakerd.Rejected, store.acquire)

    def test_it_fails_without_an_agent(self):
        agent = self.agent()
        client = self.client(agent)
        permit = client.service("store").acquire()
        agent.kill()
        permit.failure("connect")
        self.assertFalse(client.flush(PATIENCE))
