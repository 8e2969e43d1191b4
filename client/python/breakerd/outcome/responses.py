"""Tells an HTTP response from data, because a row may have a column named `status`."""

import functools

from .causes import attribute

# Class attributes of the models of Django, peewee, Tortoise, SQLAlchemy and Pony.
MODELS = {"_meta", "_sa_class_manager", "_pk_attrs_"}
# The class attributes that list the fields of dataclasses, named tuples, attrs and pydantic.
FIELD_LISTS = ("__dataclass_fields__", "_fields", "__match_args__", "__pydantic_fields__", "__fields__")


def is_response(answer: object) -> bool:
    """Whether an object has a method of a response, or `headers` and no `id`. It reads no property: that could run a query."""
    kind: type = type(answer)
    known = _members(kind)
    if isinstance(known, bool):
        return known
    own = attribute(answer, "__dict__") or ()
    return ("headers" in known or "headers" in own) and not ("id" in known or "id" in own)


@functools.lru_cache(maxsize=1024)
def _members(kind: type) -> bool | set[str]:
    """Returns whether the type is a response, or its attributes if the instance decides."""
    members = {name: value for base in reversed(kind.__mro__) for name, value in vars(base).items()}
    if members.keys() & MODELS:
        return False
    if members.keys() & {"raise_for_status", "getcode", "getheader"} or kind.__module__ == "unittest.mock":
        return True
    fields = next((members[name] for name in FIELD_LISTS if isinstance(members.get(name), (dict, tuple))), ())
    return not issubclass(kind, tuple) and {*members, *fields}
