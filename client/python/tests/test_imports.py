"""The package's modules do not import each other in a circle, not even under `if TYPE_CHECKING`."""

from __future__ import annotations

import ast
import graphlib
import unittest
from collections.abc import Iterator

from .stage import ROOT


def imported_modules(source: str) -> Iterator[str]:
    """Yields the modules of `breakerd` that the source imports, wherever the import statement is."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            parent = f"breakerd.{node.module or ''}".rstrip(".") if node.level else node.module
            names = [f"{parent}.{alias.name}" for alias in node.names]
        else:
            continue
        for package, *rest in (name.split(".") for name in names):
            if package == "breakerd":
                yield rest[0] if rest and rest[0] in MODULES else "__init__"


class Imports(unittest.TestCase):
    def test_modules_do_not_import_each_other_in_a_circle(self) -> None:
        graph = {name: sorted(imported_modules(path.read_text())) for name, path in MODULES.items()}
        self.assertIn("client", graph["__init__"])
        # Raises `CycleError`, which names the modules in the circle.
        graphlib.TopologicalSorter(graph).prepare()


MODULES = {path.stem: path for path in (ROOT / "breakerd").glob("*.py")}
