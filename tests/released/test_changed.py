"""A released test runs unless the working tree has the same test with the same fixtures."""

import tempfile
import unittest
from pathlib import Path

from changed import SUITES, changed_tests

PYTHON = "client/python/tests"
RELEASE = {
    f"{PYTHON}/__init__.py": "",
    f"{PYTHON}/stage.py": "",
    f"{PYTHON}/pods.py": "from .stage import Stage",
    f"{PYTHON}/workload.py": "",
    f"{PYTHON}/test_a.py": "from .pods import Pod",
    f"{PYTHON}/test_b.py": "from .test_a import Base",
    f"{PYTHON}/test_c.py": "open('README.md'); open('errors.json'); staged = 1",
    "client/python/README.md": "",
    "client/node/package.json": "",
    "client/node/test/a.test.mjs": "",
    "client/go/a_test.go": "",
    "client/go/b_test.go": "",
    "client/tests/golden/hellos.txt": "",
    "tests/data/errors.json": "",
}


def selected(changes, language="python"):
    """Returns the names of the tests that run after these changes. None removes a file."""
    with tempfile.TemporaryDirectory() as folder:
        for tree, files in [("released", RELEASE), ("current", RELEASE | changes)]:
            for name, text in files.items():
                path = Path(folder, tree, name)
                path.parent.mkdir(parents=True, exist_ok=True)
                if text is not None:
                    path.write_text(text)
        return " ".join(
            path.stem for path in changed_tests(SUITES[language], Path(folder, "released"), Path(folder, "current"))
        )


class Selection(unittest.TestCase):
    def test_new_files_and_unused_fixtures_select_nothing(self):
        self.assertEqual(selected({f"{PYTHON}/test_d.py": "new", f"{PYTHON}/workload.py": "other"}), "")

    def test_a_changed_or_removed_test_runs(self):
        for text in ["other", None]:
            self.assertEqual(selected({f"{PYTHON}/test_b.py": text}), "test_b")

    def test_a_changed_fixture_selects_its_direct_and_indirect_users(self):
        self.assertEqual(selected({f"{PYTHON}/stage.py": "other"}), "test_a test_b")
        for name in ["client/python/README.md", "tests/data/errors.json"]:
            self.assertEqual(selected({name: "other"}), "test_c")

    def test_an_implicit_fixture_selects_every_test(self):
        for name in [f"{PYTHON}/__init__.py", "client/tests/golden/hellos.txt"]:
            self.assertEqual(selected({name: "other"}), "test_a test_b test_c")

    def test_a_changed_runner_selects_every_test(self):
        self.assertEqual(selected({}, "node"), "")
        self.assertEqual(selected({"client/node/package.json": "other"}, "node"), "a.test")

    def test_go_files_are_fixtures_of_each_other(self):
        for name in ["client/go/a_test.go", "client/go/new_test.go", "tests/data/errors.json"]:
            self.assertEqual(selected({name: "other"}, "go"), "a_test b_test")
