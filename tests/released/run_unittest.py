"""Runs the Python tests below the current directory, and prints their results in the format of TAP's test lines."""

import unittest


class Result(unittest.TestResult):
    def addSuccess(self, test: unittest.TestCase) -> None:
        print(f"ok - {test.id()}", flush=True)


if __name__ == "__main__":
    suite = unittest.defaultTestLoader.discover("tests", top_level_dir=".")
    result = suite.run(Result())
    for failed, reason in result.failures + result.errors + result.skipped:
        print(f"not ok - {failed.id()}\n{reason}")
    print(f"Ran {result.testsRun} tests")
