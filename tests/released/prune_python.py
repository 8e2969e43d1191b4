"""Removes the tests that use internals from a release's Python tests, and prints their names.

Usage: prune_python.py DIRECTORY, where the directory is the release's client/python.

A top-level statement or a method is removed if it uses an undocumented module or a private attribute, patches one of
the library's objects, or depends on something that was removed.
"""

import ast
import re
import sys
from functools import cache
from pathlib import Path

PUBLIC_MODULES = {"__init__", "gunicorn", "testing"}


@cache
def internal_pattern(root: Path) -> re.Pattern[str]:
    """Matches text, so that it also covers patch targets and the programs that tests run in subprocesses."""
    sources = list(root.glob("breakerd/**/*.py"))
    modules = "|".join({Path(path.relative_to(root).parts[1]).stem for path in sources} - PUBLIC_MODULES)
    adapter_modules = "|".join({path.stem for path in root.glob("breakerd_*/*.py")} - PUBLIC_MODULES)
    private = "|".join({name for path in sources for name in re.findall(r"(?:self\.|def )(_[a-z]\w*)", path.read_text())})
    patterns = [
        rf"\bbreakerd\.({modules})\b",
        rf"from breakerd import [\w, ]*\b({modules})\b",
        rf"\bbreakerd_\w+\.({adapter_modules})\b",
        rf"(?<!self)(?<!\bos)\.({private})\b",
        r"patch\.object\((self\.)?(client|service)\b",
        # These are internal, although their names are not private.
        r"\.(placed|asked_on|drilled_until|prompt_streams|streams_hang)\b|\bPermit\(",
        r"ROOT / 'breakerd'",
    ]
    return re.compile("|".join(patterns))


def names(node: ast.AST, context: type[ast.expr_context]) -> set[str]:
    """Returns the variables and attributes that a node loads or stores."""
    references = (child for child in ast.walk(node) if isinstance(child, ast.Name | ast.Attribute))
    return {ast.unparse(child) for child in references if isinstance(child.ctx, context)}


def defined_names(node: ast.stmt) -> set[str]:
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return {node.name}
    if isinstance(node, ast.Import | ast.ImportFrom):
        return {alias.asname or alias.name for alias in node.names}
    return names(node, ast.Store)


def test_names(module: ast.Module) -> set[str]:
    members = ((node.name, member) for node in module.body if isinstance(node, ast.ClassDef) for member in node.body)
    return {f"{owner}.{name}" for owner, member in members for name in defined_names(member) if name.startswith("test")}


@cache
def prune(path: Path) -> set[str]:
    """Rewrites a module, and returns the names that it no longer defines."""
    module = ast.parse(path.read_text())
    tests = test_names(module)
    removed: set[str] = set()

    def uses_internals(node: ast.AST) -> bool:
        parameters = {child.arg for child in ast.walk(node) if isinstance(child, ast.arg)}
        free = names(node, ast.Load) - names(node, ast.Store) - parameters
        return bool(free & removed or internal_pattern(path.parent.parent).search(ast.unparse(node)))

    def is_test_class(node: ast.ClassDef) -> bool:
        return "Stage" in map(ast.unparse, node.bases) or any(test.startswith(f"{node.name}.") for test in tests)

    def keep(node: ast.stmt) -> bool:
        if isinstance(node, ast.ImportFrom) and node.level and str(node.module).startswith("test_"):
            missing = prune(path.with_name(f"{node.module}.py"))
            removed.update(alias.asname or alias.name for alias in node.names if alias.name in missing)
            # A class inherits the loss of its base's methods.
            members = (name.partition(".") for name in missing)
            removed.update(f"self.{name}" for owner, _, name in members if name and owner in defined_names(node))
            node.names = [alias for alias in node.names if alias.name not in missing]
            return bool(node.names)
        if isinstance(node, ast.ClassDef) and is_test_class(node):
            lost = {name for member in node.body if uses_internals(member) for name in defined_names(member)}
            node.body = [member for member in node.body if not defined_names(member) & lost]
            removed.update(f"{owner}.{name}" for owner in ("self", node.name) for name in lost)
            header = [*node.bases, *node.decorator_list]
            return bool(node.body) and not lost & {"setUp", "asyncSetUp", "setUpClass"} and not any(map(uses_internals, header))
        return not uses_internals(node)

    count = -1
    while count != len(removed):
        count = len(removed)
        for node in module.body.copy():
            if not keep(node):
                module.body.remove(node)
                removed.update(defined_names(node))
    path.write_text(ast.unparse(module))
    for test in sorted(tests - test_names(module)):
        print(f"tests.{path.stem}.{test}")
    return removed


if __name__ == "__main__":
    for file in sorted(Path(sys.argv[1]).glob("tests/test_*.py")):
        prune(file)
