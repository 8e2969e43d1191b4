"""Runs Python tests, and prints their results in the format of TAP's test lines.

Usage: run_unittest.py FILE..., where the files are in `tests` below the current directory.
"""

import sys
import unittest


class Result(unittest.TestResult):
    def addSuccess(self, test: unittest.TestCase) -> None:
        print(f"ok - {test.id()}", flush=True)


if __name__ == "__main__":
    suite = unittest.TestSuite(unittest.defaultTestLoader.discover("tests", name, top_level_dir=".") for name in sys.argv[1:])
    result = suite.run(Result())
    for failed, reason in result.failures + result.errors + result.skipped:
        print(f"not ok - {failed.id()}\n{reason}")
    print(f"Ran {result.testsRun} tests")
