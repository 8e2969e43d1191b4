"""A program starts and makes its calls on a developer's machine, which has no agent."""

import os
import subprocess
import sys
import unittest

from ..stage import PATIENCE, ROOT


class OtherSystems(unittest.TestCase):
    def check(self, platform: str) -> None:
        command = [sys.executable, "-B", "-m", "tests.other_system", platform]
        ended = subprocess.run(
            command, cwd=ROOT, env={"PATH": os.defpath}, capture_output=True, text=True, timeout=3 * PATIENCE
        )
        self.assertEqual(ended.returncode, 0, ended.stderr)
        self.assertRegex(ended.stderr, r"Ran [1-9]\d* tests")

    def test_windows(self) -> None:
        self.check("win32")

    def test_macos(self) -> None:
        self.check("darwin")
