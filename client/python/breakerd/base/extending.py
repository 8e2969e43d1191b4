"""Adds behaviour to the pools and connections that an HTTP client has created."""

import copy
import functools
from typing import Any


def extend(target: object, mixin: type) -> None:
    """Moves a pool or a connection to a subclass. That keeps its settings, and its name in error messages."""
    kind: type = type(target)
    if mixin not in kind.__mro__:
        target.__class__ = _extended_class(kind, mixin)


@functools.lru_cache
def _extended_class(kind: type, mixin: type) -> type:
    members = {"__module__": kind.__module__, "_breakerd_base": getattr(kind, "_breakerd_base", kind), "__reduce_ex__": _reduce}
    return type(kind.__name__, (mixin, kind), members)


def _reduce(target: Any, _protocol: int) -> tuple[Any, ...]:
    """Copies and pickles the object as one of its original class. urllib3's errors contain their connection."""
    plain = object.__new__(target._breakerd_base)
    vars(plain).update({name: value for name, value in vars(target).items() if not name.startswith("_breakerd")})
    return copy.copy, (plain,)
