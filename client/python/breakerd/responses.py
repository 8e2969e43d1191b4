"""Tells an HTTP response from data, because a row may have a column named `status`."""

from __future__ import annotations

import functools

# Class attributes of the models of Django, peewee, Tortoise, SQLAlchemy and Pony.
MODELS = {"_meta", "_sa_class_manager", "_pk_attrs_"}
# The class attributes that list the fields of dataclasses, named tuples, attrs and pydantic.
FIELD_LISTS = ("__dataclass_fields__", "_fields", "__match_args__", "__pydantic_fields__", "__fields__")


@functools.lru_cache(maxsize=1024)
def is_response(kind: type) -> bool:
    """Decides by the type alone. Reading an attribute of a model could run a query."""
    members = {name: value for base in reversed(kind.__mro__) for name, value in vars(base).items()}
    if members.keys() & MODELS:
        return False
    if members.keys() & {"raise_for_status", "getcode", "getheader"} or kind.__module__ == "unittest.mock":
        return True
    fields = next((members[name] for name in FIELD_LISTS if isinstance(members.get(name), (dict, tuple))), ())
    if "id" in fields and "headers" not in fields:
        return False
    return any(base.__name__.endswith(("Response", "Resp", "Reply", "Result", "Answer")) for base in kind.__mro__)
