"""Applies exceptions.txt to a release's tests.

Usage: amend.py DIRECTORY, where the directory has the release's sources.

Most runners end a test at its first failure, so excusing a failed test would leave its other cases unchecked.
"""

import re
import sys
from pathlib import Path

EXCEPTIONS = Path(__file__).with_name("exceptions.txt")
ENTRY = re.compile(r"(\S+):([1-9]\d*) \| (?:security|wrong result|runtime): \S.*\n- (\S.*)\n\+ (\S.*)")


def amend(root: Path, exceptions: str) -> None:
    listed = [line.rstrip() for line in exceptions.splitlines() if line.strip() and not line.startswith("#")]
    for start in range(0, len(listed), 3):
        entry = ENTRY.fullmatch("\n".join(listed[start : start + 3]))
        if not entry:
            raise ValueError(f"expected an entry as the file's header describes: {listed[start]}")
        name, number, old, new = entry.groups()
        path, index = root / name, int(number) - 1
        lines = path.read_text(encoding="utf-8").split("\n")
        if index >= len(lines) or lines[index].strip() != old:
            raise ValueError(f"{name}:{number} of the release is not `{old}`")
        lines[index] = lines[index].replace(old, new)
        path.write_text("\n".join(lines), encoding="utf-8")


if __name__ == "__main__":
    try:
        amend(Path(sys.argv[1]), EXCEPTIONS.read_text(encoding="utf-8"))
    except (OSError, ValueError) as error:
        sys.exit(f"{EXCEPTIONS}: {error}")
