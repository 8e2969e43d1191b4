"""Keeps a process on one version of the library while another is installed over it, or moves it to that one.

Python imports each module from the files of that moment. So after an upgrade, an adapter's first import would get new code
that expects a new library, or find that its file is gone.
"""

import importlib
import sys
from collections.abc import Iterator
from contextlib import suppress
from importlib.abc import SourceLoader
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any


class PinnedVersion(SourceLoader):
    """Remembers the sources of all packages, and supplies those whose files have changed since."""

    def __init__(self) -> None:
        self._sources = _installed_sources()
        self._paths = {_module_name(path): path for path in self._sources}
        sys.meta_path.insert(0, self)

    def is_outdated(self) -> bool:
        return _installed_sources() != self._sources

    def replace(self, module: str) -> None:
        """Forgets this version, and imports a module of the installed one. If that raises an error, this version stays."""
        forgotten, finders = _forget_modules(), sys.meta_path[:]
        sys.meta_path[:] = [finder for finder in finders if finder is not self]
        importlib.invalidate_caches()
        try:
            importlib.import_module(module)
        except Exception:
            _forget_modules()
            sys.modules.update(forgotten)
            sys.meta_path[:] = finders
            raise

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        path = self._paths.get(name)
        # An unchanged file is left to Python, which has its bytecode.
        if path is None or _read(path) == self._sources[path]:
            return None
        # The stubs still demand `load_module`, which Python has removed.
        return spec_from_file_location(name, path, loader=self)  # type: ignore[arg-type]

    def get_filename(self, fullname: str) -> str:
        return str(self._paths[fullname])

    def get_data(self, path: str) -> bytes:
        return self._sources[Path(path)]


def references() -> Iterator[tuple[str, str, str]]:
    """Yields the program's global variables that hold a part of the library, as (module, name, the part's module)."""
    for name, module in sys.modules.copy().items():
        if not _is_ours(name):
            for variable, value in _variables(module).items():
                if _is_ours(origin := _origin(value)):
                    yield name, variable, origin


def _origin(value: Any) -> str:
    kind = type(value)  # `isinstance` would evaluate a lazy proxy.
    if issubclass(kind, ModuleType):
        return str(_variables(value).get("__name__"))
    return str(getattr(value if issubclass(kind, type | FunctionType) else kind, "__module__", ""))


def _variables(module: object) -> dict[str, object]:
    """Unlike `vars`, this does not load a lazy module."""
    return dict(object.__getattribute__(module, "__dict__")) if issubclass(type(module), ModuleType) else {}


def _forget_modules() -> dict[str, ModuleType]:
    return {name: sys.modules.pop(name) for name in tuple(sys.modules) if _is_ours(name)}


def _is_ours(module: str) -> bool:
    return module.partition(".")[0] in PACKAGES


def _installed_sources() -> dict[Path, bytes]:
    sources = {}
    # An installer may remove a folder meanwhile.
    with suppress(OSError):
        for package in PACKAGES:
            for path in (ROOT / package).rglob("*.py"):
                sources[path] = _read(path) or b""
    return sources


def _read(path: Path) -> bytes | None:
    with suppress(OSError):
        return path.read_bytes()
    return None


def _module_name(path: Path) -> str:
    return ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")


PACKAGES = ("breakerd", "breakerd_aiohttp", "breakerd_grpc", "breakerd_httpx", "breakerd_requests")
ROOT = Path(__file__).parents[2]  # Links are not resolved, because a deployment may switch one.
