"""Fails unless all of a release's tests have run and passed.

Usage: judge.py LANGUAGE EXTENT LEFT_OUT REPORT...

EXTENT is `whole`, or `part` if only some files ran. All tests of a part may have been left out.

LEFT_OUT has a line for each test that was left out. The reports are the output of the language's test runner.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

TAP = r"^(?P<result>ok|not ok) (\d+ )?- (?P<name>.+?)(?P<skip> # (SKIP|TODO).*)?$"
RESULT_LINES = {
    "rust": r"^test (?P<name>\S+)( - should panic)? \.\.\. (?P<result>ok|FAILED)$",
    "python": TAP,
    "node": TAP,
    "go": r"^--- (?P<result>PASS|FAIL|SKIP): (?P<name>\S+)",
}
# A runner prints this line unless it crashes or the tests do not compile.
END_LINES = {"rust": r"^test result: ", "python": r"^Ran \d+ test", "node": r"^# tests ", "go": r"^(PASS|FAIL)\n.*\t[\d.]+s$"}


def read_results(language: str, report: Path) -> Iterator[tuple[str, bool]]:
    """Yields each test's name, and whether it passed. A skipped test has not passed."""
    if language == "java":
        for case in ElementTree.parse(report).iter("testcase"):
            yield f"{case.get('classname')}.{case.get('name')}", not any(c.tag in ("failure", "error", "skipped") for c in case)
        return
    text = report.read_text(errors="replace")
    if not re.search(END_LINES[language], text, re.MULTILINE):
        sys.exit(f"{language}: the tests did not finish")
    for line in re.finditer(RESULT_LINES[language], text, re.MULTILINE):
        yield line["name"], line["result"] in ("ok", "PASS") and not line.groupdict().get("skip")


def main(language: str, extent: str, left_out: str, *reports: str) -> None:
    results = [result for report in reports for result in read_results(language, Path(report))]
    ran = {name for name, _ in results}
    failed = {name for name, has_passed in results if not has_passed}
    omitted = len(Path(left_out).read_text().splitlines())
    print(f"{language}: {len(ran)} ran, {len(failed)} failed, {omitted} left out")
    errors = [f"failed: {name}" for name in sorted(failed)]
    if not ran and extent == "whole":
        errors.append("no test ran")
    if errors:
        sys.exit("\n".join(f"{language}: {error}" for error in errors))


if __name__ == "__main__":
    main(*sys.argv[1:])
