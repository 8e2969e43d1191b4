"""Decides which decorations of a function share cached results.

A function that is decorated for each call must find its earlier results, but never those of another tenant. So a decoration
reads another's result only if that one is gone after a single call, and their code, bound instance, defaults and captured
values match. Plain data matches by type and content, and any other object by identity. An application's `__eq__` is never
used, because it may omit the tenant.
"""

import functools
import hashlib
import sys
import weakref
from collections.abc import Iterable
from dataclasses import dataclass, field
from types import BuiltinMethodType, CellType, FunctionType, MethodType
from typing import Any

from ..outcome.causes import attribute
from ..outcome.codes import is_of_type, type_names
from .cache import Key, Owner


class CacheScope:
    """Creates the cache keys of one decoration. All decorations with the same `name` share their results."""

    def __init__(self, name: str | None, function: object, callbacks: Iterable[object]) -> None:
        self._function = function
        self._callbacks = tuple(map(_logic_of, callbacks))
        self._owner = Owner(self) if name is None else None
        # A fingerprint is taken at the first call, because a captured variable may be assigned after the decoration.
        self._initial: object = name
        self._is_shared = True
        self._may_change = name is None

    def key(self, value: str | int) -> Key:
        """Returns the key of a call that starts now. Once its values have changed, a function has only its own results."""
        if self._owner:
            self._owner.calls += 1
        if not self._may_change:
            return Key(self._initial, value, self._owner, self._is_shared)
        current = _fingerprint(self._function, *self._callbacks)
        self._initial = self._initial or current or self._owner
        if current is None or current != self._initial:
            self._is_shared = self._may_change = False
        elif current.is_constant:
            self._may_change = False
        return Key(self._initial, value, self._owner, self._is_shared)


@dataclass(frozen=True)
class _Fingerprint:
    digest: bytes
    is_constant: bool
    anchors: list[object] = field(compare=False)  # Prevents the reuse of the addresses in the digest.


def _logic_of(callback: object) -> object:
    """Returns what distinguishes a `key` or `classify` function. It may capture a request, so only its code counts."""
    if type(callback) is not FunctionType:
        return callback
    code = callback.__code__
    return repr((code.co_code, code.co_consts, code.co_names))


def _fingerprint(*roots: object) -> _Fingerprint | None:
    """Returns None if the values are too large to compare, or cannot be read."""
    reader, values, labels = _Reader(), list(roots), []
    try:
        for value in values:
            label, parts = reader.split(value)
            labels.append((label, len(parts)))
            if len(values) + len(parts) > VALUES_MAX:
                return None
            values.extend(parts)
        is_constant = MUTABLE.isdisjoint(map(type, values))
        return _Fingerprint(hashlib.sha256(repr(labels).encode()).digest(), is_constant, reader.anchors)
    except Exception:
        return None


class _Reader:
    """Reads the values of one fingerprint."""

    def __init__(self) -> None:
        self.anchors: list[object] = []
        self._functions: dict[FunctionType, int] = {}

    def split(self, value: Any) -> tuple[object, Any]:
        """Returns a value's label and the collection of its parts. It avoids `isinstance`, which evaluates lazy proxies."""
        kind: type = type(value)
        name = type_names(kind)[0]
        if kind in (str, bytes, bytearray) and len(value) > LENGTH_MAX:
            raise ValueError("the value is too long to compare")
        if name in SCALARS:
            return repr(value), ()
        if kind is FunctionType and not _is_importable(value):
            return self._split_function(value)
        if kind is CellType:
            try:
                return name, (value.cell_contents,)
            except ValueError:
                return name, ()
        if kind is MethodType:
            return (name, self._identify(value.__self__)), (value.__func__,)
        if kind is BuiltinMethodType and value.__self__ is not None:
            return (name, self._identify(value.__self__), value.__qualname__), ()
        if kind is functools.partial:
            return name, (value.func, value.args, value.keywords, vars(value))
        if kind in (dict, frozendict):
            return name, value.items()
        if kind in (tuple, list, set, frozenset):
            return name, value
        if issubclass(kind, tuple) and hasattr(kind, "_fields"):
            return name, (kind, getattr(value, "__dict__", None), *value)
        if _is_frozen_dataclass(kind):
            return name, (kind, vars(value))
        return self._identify(value), ()

    def _split_function(self, function: FunctionType) -> tuple[object, tuple[object, ...]]:
        if function in self._functions:
            return ("repeated", self._functions[function]), ()
        self._functions[function] = len(self._functions)
        label = (self._identify(function.__code__), self._identify(function.__globals__))
        return label, (function.__defaults__, function.__kwdefaults__, vars(function) or None, *(function.__closure__ or ()))

    def _identify(self, value: Any) -> object:
        """Returns a label that no other object has."""
        if is_of_type(value, "breakerd.Service"):
            # A client drops an idle service, and creates it again.
            return self._identify(value._client), value.path
        # Python reuses an object's weak reference for as long as both exist.
        anchor = weakref.ref(value) if type(value).__weakrefoffset__ else value
        if hasattr(type(anchor), "close"):
            raise ValueError("the cache would keep a resource open")
        self.anchors.append(anchor)
        return id(anchor)


def _is_importable(function: FunctionType) -> bool:
    """Whether a module or its class holds the function. The state of its decorators is then as global as the module's."""
    name = function.__qualname__
    module: object = sys.modules.get(function.__module__)
    return "<" not in name and functools.reduce(attribute, name.split("."), module) is function


def _is_frozen_dataclass(kind: type) -> bool:
    """Whether a class is an immutable value whose `__dict__` has all its state."""
    options = vars(kind).get("__dataclass_params__")
    return bool(options and options.frozen and options.eq and kind.__base__ is object and not hasattr(kind, "__slots__"))


# Types whose `repr` shows the type and the whole value.
SCALARS = {
    *(f"builtins.{name}" for name in ("NoneType", "bool", "bytearray", "bytes", "complex", "float", "int", "range", "str")),
    *(f"datetime.{name}" for name in ("date", "datetime", "time", "timedelta")),
    *("decimal.Decimal", "operator.attrgetter", "operator.itemgetter", "pathlib.PosixPath", "uuid.UUID"),
}
MUTABLE = {CellType, bytearray, dict, list, set}
# These bound the cost for each call.
VALUES_MAX, LENGTH_MAX = 512, 65_536
