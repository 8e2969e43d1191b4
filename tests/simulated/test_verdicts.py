"""The list of known failures and the manual's bounds reject what they should."""

import unittest

import comparison
import known
from runs import Result, seeds

RUNS = seeds("systems", 3)


class KnownFailures(unittest.TestCase):
    def test_failures_must_match_the_list_exactly(self):
        listed = known.parse(
            "# Comment\nsystems --seed 1: T5 a <= 2\n\nsystems  --seed 2: T2 a >= 1, T5 a <= 2  # slow\r\n", RUNS
        )
        results = dict.fromkeys(RUNS, Result({"T5": "too few"}, {"a": 2}))
        self.assertEqual(
            list(known.differences(results, listed)),
            [
                "systems --seed 2: T2 no longer fails; remove it from the known failures",
                "systems --seed 3: T5 fails, and is not a known failure: too few",
            ],
        )

    def test_a_known_failure_must_stay_within_its_bound(self):
        for relation, value, holds in [
            ("<=", 5.5, True),
            ("<=", 5.6, False),
            (">=", 5.6, True),
            (">=", 5.4, False),
            ("<=", None, False),
        ]:
            listed = known.parse(f"systems --seed 1: T5 a {relation} 5.5", RUNS)
            found = list(known.differences({RUNS[0]: Result({"T5": "too few"}, {"a": value})}, listed))
            problem = f"systems --seed 1: T5 is known to fail with a {relation} 5.5, but the run gives {value}"
            self.assertEqual(found, [] if holds else [problem])

    def test_an_entry_needs_a_planned_run_a_check_and_a_bound(self):
        for rest in ["4: T5 a <= 1", "2", "2:", "1: V1 a <= 1", "2: T5", "2: T5 a <= inf", "2: T5 a <= 1, T5 a <= 2"]:
            with self.subTest(rest), self.assertRaisesRegex(ValueError, "line 2"):
                known.parse(f"systems --seed 1: T5 a <= 1\nsystems --seed {rest}", RUNS)


class Figures(unittest.TestCase):
    def test_the_median_must_be_near_the_figure(self):
        for number, is_percentage, values, holds in [
            ("4,000", False, [0, 4400, 9000], True),
            ("4,000", False, [0, 4401, 9000], False),
            ("4,000", False, [0, 3599, 9000], False),
            ("96", True, [0.95] * 3, True),
            ("96", True, [0.93] * 3, False),
            ("96", True, [0.96, 0.96, None], False),
        ]:
            results = {run: Result({}, {"metric": value}) for run, value in zip(RUNS, values, strict=True)}
            difference = comparison.Figure("row", number, is_percentage, "metric", RUNS).difference(results)
            self.assertEqual(difference is None, holds, values)

    def test_a_row_without_a_measurement_is_refused(self):
        text = comparison.PAGE.read_text(encoding="utf-8").replace("\n| calls that", "\n| new | 1 | 2 | 3 | 4 |\n| calls that")
        with self.assertRaisesRegex(ValueError, "other rows"):
            list(comparison.figures(text))
