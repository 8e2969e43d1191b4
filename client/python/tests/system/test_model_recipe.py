"""Runs the recipe for a model API from `agent/docs/recipes.md`, with OpenAI's SDK."""

import json
import os
from contextlib import closing, suppress
from unittest import mock

import openai

import breakerd
from breakerd.testing import FakeClient

from ..silence import fall_silent, timeouts_await_silence
from ..stage import PATIENCE, ROOT, Stage, wait_for
from . import test_http

SECTION = (ROOT / "../../agent/docs/recipes.md").read_text().partition("## A model API")[2]
RECIPE = SECTION.partition("```python")[2].partition("```")[0]
PRIMARY, BACKUP = "llm/large", "backup-llm/medium"
GOOD, ERROR_EVENT = ("success", None), ("failure", "api_error")


class Provider(test_http.Web):
    """The primary follows the steps in the request's messages. The backup answers `b`, unless they say `both`."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        steps = request["messages"] if request["model"] == "large" or "both" in request["messages"] else ["b"]
        self.send_response(int(steps[0]) if steps[0].isdecimal() else 200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        with suppress(ConnectionError):
            for step in steps:
                if step == "stall":
                    fall_silent(self.connection)
                    self.rfile.read(1)
                    return
                event = {"error": {"message": "overloaded"}} if step == "error" else {"choices": [{"delta": {"content": step}}]}
                self.wfile.write(f"data: {json.dumps(event)}\n\n".encode())
            self.wfile.write(b"data: [DONE]\n\n")


class ModelRecipe(Stage):
    def load(self, client, timeout=60):
        url = f"http://{test_http.Http.web(self, Provider)}"
        names = {"BACKUP_URL": url, "BACKUP_KEY": "key"}
        environment = {"OPENAI_BASE_URL": url, "OPENAI_API_KEY": "key", "no_proxy": "*"}
        with mock.patch.dict(os.environ, environment), mock.patch.object(breakerd, "Client", lambda: client):
            exec(RECIPE.replace("timeout=60", f"timeout={timeout}"), names)
        return names["answer"]

    def test_the_backup_answers_only_while_nothing_has_been_sent(self):
        answer = self.load(fake := FakeClient())
        self.assertEqual(list(answer(["a", "c"])), ["a", "c"])
        for steps in (["error"], ["", "error"], ["503"], ["429"]):
            self.assertEqual(list(answer(steps)), ["b"])
        texts = answer(["a", "error"])
        self.assertEqual(next(texts), "a")
        self.assertRaises(openai.APIError, next, texts)
        self.assertRaises(openai.BadRequestError, list, answer(["400"]))
        fake.open_breaker(PRIMARY)
        self.assertEqual(list(answer(["a"])), ["b"])
        statuses = [("failure", "http_503"), ("throttled", "http_429")]
        self.assertEqual(fake.outcomes(PRIMARY), [GOOD, ERROR_EVENT, ERROR_EVENT, *statuses, ERROR_EVENT, ("ignored", None)])
        self.assertRaises(openai.APIError, list, answer(["error", "both"]))
        self.assertEqual(fake.outcomes(BACKUP), [GOOD] * 5 + [ERROR_EVENT])

    def test_a_browser_that_leaves_is_no_failure(self):
        answer = self.load(fake := FakeClient())
        for _ in range(10):
            with self.assertRaises(BrokenPipeError), closing(answer(["a", "stall"])) as texts:
                next(texts)
                raise BrokenPipeError
        self.assertEqual((fake.outcomes(PRIMARY), fake.outcomes(BACKUP)), ([GOOD] * 10, []))

    def test_a_stall_counts_once_and_the_backup_answers(self):
        self.enterContext(timeouts_await_silence())
        answer = self.load(fake := FakeClient(), timeout=0.1)
        for _ in range(5):
            list(answer(["a"]))
        self.assertEqual(list(answer(["stall"])), ["b"])
        self.assertEqual(fake.outcomes(PRIMARY), [GOOD] * 5 + [("timeout", None)])

    def test_error_events_trip_the_breaker_and_fail_its_probes(self):
        # A run of failures expires after the recovery timeout, so a higher threshold would need a minimum rate of calls.
        agent = self.agent("failure_threshold: 1, recovery_timeout: 200ms, success_threshold: 1, ramp: off")
        client = self.client(agent)
        answer, states = self.load(client), []

        def has_failed_two_probes():
            self.assertEqual(list(answer(["error"])), ["b"])
            client.flush(PATIENCE)
            states.append(client.service(PRIMARY).state())
            return agent.history(PRIMARY, "failed")[0] >= 1 + 2

        wait_for("two probes", has_failed_two_probes)
        self.assertNotIn("closed", states)
        wait_for("the recovery", lambda: list(answer(["a"])) == ["a"])
