"""Looks up types and codes in the error table.

A type is written as its top-level package and its name, because libraries move their classes between private modules.
"""

import functools
from collections.abc import Iterable

from .error_table import RULES, TYPES
from .results import IGNORED


@functools.lru_cache(maxsize=1024)
def type_names(kind: type) -> tuple[str, ...]:
    """Returns the names of a class and its base classes, such as `redis.WatchError`."""
    packages = (str(base.__module__).partition(".")[0] for base in kind.__mro__)
    return tuple(f"{FORKS.get(package, package)}.{base.__name__}" for package, base in zip(packages, kind.__mro__, strict=True))


def is_of_type(thing: object, name: str) -> bool:
    """Like `isinstance`, without importing the type."""
    kind: type = type(thing)
    return name in type_names(kind)


def is_named_timeout(names: Iterable[str]) -> bool:
    """Whether the name of an exception's class, or of a base class, says that it is a timeout."""
    return any("Timeout" in name for name in names)


def codes_of(error: BaseException) -> list[str]:
    """Returns the codes that the exception's types stand for, the most specific first."""
    kind: type = type(error)
    return [CODE_BY_TYPE[name] for name in type_names(kind) if name in CODE_BY_TYPE]


def of_code(code: str) -> tuple[int, str]:
    """Returns the result and the kind for a code. A SQLSTATE without a rule has that of its class."""
    rule = RULE_BY_CODE.get(code) or (RULE_BY_CODE.get(code[:6]) if code.startswith("sql_") else None)
    result, kind = rule or (IGNORED, "")
    return result, kind or code


RULE_BY_CODE = {code: (result, kind) for result, kind, _, codes in RULES for code in codes}
ALIASES_BY_KIND = {kind or code: aliases for _, kind, aliases, codes in RULES for code in codes}
CODE_BY_TYPE = {name: code for code, names in TYPES.items() for name in names}
# Packages that have the classes of another one.
FORKS = {"aioredis": "redis", "coredis": "redis", "valkey": "redis", "httpx2": "httpx", "httpcore2": "httpcore"}
