"""The option `classify`, with a real agent."""

from ..logic.test_classify import classify, end_with
from ..stage import Stage


class Classify(Stage):
    def test_it_sees_plain_answers_that_the_page_allows(self):
        agent = self.agent()
        client = self.client(agent)
        shop = client.service("shop")
        self.by_page(shop)
        for _ in range(2):
            shop.guard(end_with, classify=classify)({"error": "sold out"})
        self.flush(client)
        self.assertEqual(agent.service("shop")["window"]["failed"], 2)
