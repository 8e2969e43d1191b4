"""An exception changes one case of a released test."""

import tempfile
import unittest
from pathlib import Path

from amend import amend


def amended(exceptions: str) -> str:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "table")
        path.write_text("  row(1)\n  row(1)\n  row(2)\n")
        amend(path.parent, exceptions)
        return path.read_text()


class Exceptions(unittest.TestCase):
    def test_the_other_cases_stay(self) -> None:
        self.assertEqual(
            amended("# Comment\n\ntable:2 | security: why\n- row(1)\n+ row(3)\n"), "  row(1)\n  row(3)\n  row(2)\n"
        )

    def test_an_entry_needs_a_reason_and_replaces_one_released_line(self) -> None:
        for entry in [
            "node | a whole test | security: why",
            "table:1 | simpler: why\n- row(1)\n+ row(3)",
            "table:1 | security: why\n- row(1)",
            "table:1 | security: why\n- row(1)\n- row(1)\n+ row(3)",
            "table:3 | security: why\n- row(1)\n+ row(3)",
            "table:9 | security: why\n- row(1)\n+ row(3)",
        ]:
            with self.subTest(entry), self.assertRaises(ValueError):
                amended(entry)
