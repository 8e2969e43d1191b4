"""Removes the tests that use internals from Rust, JavaScript or Go files, and prints their names.

Usage: prune_items.py PATTERN FILE...

A top-level item is removed if it matches the pattern, or mentions a name that a removed item defines. The files must
be formatted, because indentation delimits the items.
"""

import re
import sys
from pathlib import Path

# Comments and attributes, a first line, and all lines that continue it.
ITEM = re.compile(r"(?:(?:#\[|/[/*]| \*).*\n)*.*\n(?:(?:[ \t{})\]].*|where)?\n)*")
COMMENT = re.compile(r"^\s*(?:/[/*]|\* ).*\n", re.MULTILINE)
STRING = re.compile(r'"(?:\\.|[^"\\\n])*"')
DEFINITION = re.compile(r"^(?:[\w()]+ )*(?:fn|func|function|const|let|var|static|struct|enum|type|class) (\w+)", re.MULTILINE)
TEST = re.compile(
    r'#\[(?:tokio::)?test\b[\s\S]*?fn (\w+)|(?<![.\w])test\(\s*(?:["`](.*?)["`]|(\w+)),|timed!\(([^)]*)|\bfunc (Test\w+)'
)
GO_IMPORT = re.compile(r'^\t"(?:[\w.]+/)*(\w+)"\n', re.MULTILINE)


def defined_names(item: str) -> list[str]:
    if item.startswith(("use ", "import ")):
        return re.findall(r"(\w+)\s*(?:[,;}]|from )", item)
    return DEFINITION.findall(item)


def prune(path: Path, internal: re.Pattern[str]) -> None:
    items: list[str] = ITEM.findall(path.read_text())
    removed: set[str] = set()

    def uses_internals(item: str) -> bool:
        code = COMMENT.sub("", item)
        return bool(internal.search(code) or removed.intersection(re.findall(r"(?<![.\w])\w+", STRING.sub("", code))))

    while item := next(filter(uses_internals, items), None):
        items.remove(item)
        removed.update(defined_names(COMMENT.sub("", item)))
        for groups in TEST.findall(item):
            print(f"{path.name}: {' '.join(''.join(groups).split())}")
    text = "".join(items)
    if removed and path.suffix == ".go":
        # An unused import does not compile.
        code = STRING.sub("", COMMENT.sub("", text))
        text = GO_IMPORT.sub(lambda line: line[0] if re.search(rf"\b{line[1]}\.", code) else "", text)
    path.write_text(text)


if __name__ == "__main__":
    for argument in sys.argv[2:]:
        prune(Path(argument), re.compile(sys.argv[1]))
