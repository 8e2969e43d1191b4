"""Prints the test files of a release that the working tree's own tests do not stand in for.

Usage: changed.py LANGUAGE RELEASE WORKING_TREE, where the last two are the roots of the sources.

A file is changed if the working tree lacks it, has other contents there, or if it mentions a changed file's name without
the extension. That covers imports in all languages, and programs or pages that a test opens.
"""

import re
import sys
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Suite:
    """A language's files, as patterns below the root."""

    tests: list[str]
    # The fixtures that a test mentions if it uses them.
    named: list[str]
    # The fixtures that any test can use without their name, and the files that say which tests run. New ones count too.
    implicit: list[str]


# The fixtures of all languages. A test can compute the names of the releases' files and the protocol's examples.
VECTORS = ["tests/data/*.json"]
DATA = ["tests/data/*/**/*", "client/tests/golden/*"]

# The other modules' tests need a database or Kafka.
JAVA_MODULES = ["core", "grpc", "spring-boot-starter", "spring-tests", "balancer-tests", "http-tests"]

SUITES = {
    "rust": Suite(
        tests=["client/tests/conversation/*.rs", "tests/tests/one_host/*.rs"],
        named=["client/tests/conversation/*/**/*", "tests/tests/one_host/*/**/*"],
        implicit=["client/tests/conversation/main.rs", "tests/tests/one_host/main.rs"],
    ),
    "python": Suite(
        tests=["client/python/tests/test_*.py"],
        named=["client/python/tests/**/*", "client/python/README.md"],
        implicit=["client/python/tests/__init__.py"],
    ),
    "java": Suite(
        tests=[f"client/java/{module}/src/test/**/*Test.java" for module in JAVA_MODULES],
        named=[f"client/java/{module}/src/test/**/*" for module in JAVA_MODULES],
        implicit=[
            "client/java/pom.xml",
            *(f"client/java/{module}/{path}" for module in JAVA_MODULES for path in ["pom.xml", "src/test/resources/**/*"]),
            # Spring finds the application by scanning.
            "client/java/spring-tests/src/test/**/Shop.java",
        ],
    ),
    "node": Suite(
        tests=["client/node/test/*.test.mjs"],
        named=["client/node/test/**/*", "client/node/README.md"],
        implicit=["client/node/package.json"],
    ),
    # The files of a package share all their names.
    "go": Suite(
        tests=["client/go/**/*_test.go"],
        named=[],
        implicit=["client/go/**/*_test.go", "client/go/internal/testkit/*", *VECTORS],
    ),
}


def files(root: Path, patterns: list[str]) -> set[Path]:
    return {path.relative_to(root) for pattern in patterns for path in root.glob(pattern) if path.is_file()}


def changed_tests(suite: Suite, released: Path, current: Path) -> list[Path]:
    def differs(path: Path) -> bool:
        return not (current / path).is_file() or (current / path).read_bytes() != (released / path).read_bytes()

    tests = files(released, suite.tests)
    added = files(current, suite.implicit) - files(released, suite.implicit)
    if added or any(map(differs, files(released, DATA + suite.implicit))):
        return sorted(tests)
    unchanged = {path: (released / path).read_text(errors="replace") for path in tests | files(released, VECTORS + suite.named)}
    found = set(filter(differs, unchanged))
    while found:
        name = re.compile("|".join(rf"\b{re.escape(path.stem)}\b" for path in found))
        unchanged = {path: text for path, text in unchanged.items() if path not in found}
        found = {path for path, text in unchanged.items() if name.search(text)}
    return sorted(tests - unchanged.keys())


if __name__ == "__main__":
    for test in changed_tests(SUITES[sys.argv[1]], Path(sys.argv[2]), Path(sys.argv[3])):
        print(test)
