"""Neither the package's modules nor its folders import each other in a circle."""

import ast
import graphlib
import importlib.util
import unittest
from collections.abc import Iterator

from ..stage import ROOT

# As in agent/docs/internals/architecture.md. Each may import those before it, and the modules of the top level.
FOLDERS = ["base", "outcome", "cache", "pool", "call", "wait", "choose", "repeat", "http", "balance", "link"]
MODULES = {".".join(path.relative_to(ROOT).with_suffix("").parts): path for path in (ROOT / "breakerd").rglob("*.py")}


def nodes(node: ast.AST, *, with_types: bool) -> Iterator[ast.AST]:
    if with_types or not (isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"):
        yield node
        for child in ast.iter_child_nodes(node):
            yield from nodes(child, with_types=with_types)


def imported_modules(module: str, *, with_types: bool) -> Iterator[str]:
    """Yields the modules of `breakerd` that a module imports, wherever the import statement is."""
    for node in nodes(ast.parse(MODULES[module].read_text()), with_types=with_types):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            parent = importlib.util.resolve_name("." * node.level + (node.module or ""), module.rpartition(".")[0])
            names = [f"{parent}.{alias.name}" if f"{parent}.{alias.name}" in MODULES else parent for alias in node.names]
        else:
            continue
        yield from (name if name in MODULES else f"{name}.__init__" for name in names if name.split(".")[0] == "breakerd")


def folder_of(module: str) -> str | None:
    return module.split(".")[1] if module.count(".") > 1 else None


class Imports(unittest.TestCase):
    def test_modules_do_not_import_each_other_in_a_circle(self) -> None:
        graph = {module: sorted(imported_modules(module, with_types=True)) for module in MODULES}
        self.assertIn("breakerd.link.session", graph["breakerd.client"])
        # Raises `CycleError`, which names the modules in the circle.
        graphlib.TopologicalSorter(graph).prepare()

    def test_a_folder_imports_only_those_before_it(self) -> None:
        self.assertEqual({folder_of(module) for module in MODULES}, {None, *FOLDERS})
        for module in filter(folder_of, MODULES):
            allowed = {None, *FOLDERS[: FOLDERS.index(folder_of(module)) + 1]}
            imported = imported_modules(module, with_types=False)
            self.assertEqual([each for each in imported if folder_of(each) not in allowed], [], module)
