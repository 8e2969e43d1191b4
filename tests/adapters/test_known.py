"""The table of known results fails the suite in both directions."""

import unittest

from known import Result, differences, parse

CASES, ADAPTERS = ["idle/h1", "idle/h2"], ["go", "okhttp-4", "okhttp-5"]


class Table(unittest.TestCase):
    def test_only_the_listed_result_is_accepted(self):
        rows = parse("| `*/h2` | `okhttp-*` | fails | a reason |", CASES, ADAPTERS)
        for case, adapter, accepted in (
            ("idle/h2", "okhttp-4", Result.FAILS),
            ("idle/h2", "go", Result.PASSES),
            ("idle/h1", "okhttp-5", Result.PASSES),
        ):
            self.assertEqual([result for result in Result if not list(differences(rows, case, adapter, result))], [accepted])

    def test_a_row_needs_known_names_a_result_and_a_reason(self):
        for row in (
            "| `idle/h3` | `go` | fails | a reason |",
            "| `*` | `go` | passes | a reason |",
            "| `*` | `go` | fails | |",
        ):
            self.assertRaises(ValueError, parse, row, CASES, ADAPTERS)
