"""The rule of retries beyond the budget."""

import json
import unittest

from breakerd.outcome.results import FAILURE, SUCCESS
from breakerd.repeat import earned

from ..stage import ROOT


class Rule(unittest.TestCase):
    def test_the_shared_vectors(self) -> None:
        cases = json.loads((ROOT / "../../tests/data/retry_vectors.json").read_bytes())["cases"]
        self.assertTrue(cases)
        for case in cases:
            state = earned.EarnedRetries()
            for step in case["steps"]:
                for _ in range(step["times"]):
                    if (event := step["event"]) == "spend":
                        self.assertEqual(state.spend(step["may_retry"]), step["allowed"], case["name"])
                    elif event in ("retry_success", "retry_failure"):
                        state.record_retry(event == "retry_success")
                    else:
                        state.record({"success": SUCCESS, "failure": FAILURE}[event], None, 1)
                expected = step["balance"], step["score"], step["run"]
                self.assertEqual((state.balance, state.score, state.run), expected, case["name"])

    def test_quick_is_relative_to_a_slow_service(self) -> None:
        state = earned.EarnedRetries()
        self.assertEqual([state.is_quick(0.25), state.is_quick(0.26)], [True, False])
        state.record(SUCCESS, 1_000_000, 1)
        self.assertEqual([state.is_quick(3), state.is_quick(3.1)], [True, False])
