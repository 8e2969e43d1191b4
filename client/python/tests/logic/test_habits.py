"""The habits of streams, against the cases that all libraries share."""

import json
import unittest

from breakerd.call.habits import Habits

from ..stage import ROOT

SCENARIOS = json.loads((ROOT / "../../tests/data/stream_habits.json").read_text())["scenarios"]


class SharedScenarios(unittest.TestCase):
    def test_scenarios(self):
        for scenario in SCENARIOS:
            with self.subTest(scenario["name"]):
                habits, now = Habits(0), 0
                for step in scenario["steps"]:
                    now = step.get("at_s", now)
                    habits.expire(now)
                    for _ in range(step.get("times", 1)):
                        self.apply(habits, now, step)
                    self.check(habits, step)

    def apply(self, habits, now, step):
        if "first_data" in step:
            habits.first_data(now, step["first_data"] / 1e3)
        elif "end" in step:
            getattr(habits, step["end"])()
        for event in step.keys() & {"quiet", "pause"}:
            getattr(habits, event)(step[event] / 1e3)

    def check(self, habits, step):
        found = {
            "is_prompt": habits.is_prompt,
            "ends_by_itself": habits.ends_by_itself,
            "patience_ms": round(habits.patience * 1e3),
            "silence_ms": round(habits.long_silence * 1e3),
        }
        for key in step.keys() - {"at_s", "times", "first_data", "quiet", "pause", "end"}:
            self.assertEqual(found[key], step[key], step)
