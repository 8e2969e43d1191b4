"""Checks the private names of an HTTP client, before an adapter depends on them."""

import inspect
from annotationlib import Format
from operator import attrgetter


def first_difference(owner: object, *needs: str) -> str | None:
    """Returns the first of `needs` that `owner` lacks.

    Each is a dotted name, with the parameters if it is called: `a.b(x, y)`, or `a.b(x, ...)` if more may follow.
    """
    return next((need for need in needs if not _has(owner, need)), None)


def _has(owner: object, need: str) -> bool:
    name, is_called, listed = need.rstrip(")").partition("(")
    try:
        found = attrgetter(name)(owner)
        if not is_called:
            return True
        # An annotation may name a type that is imported only for type checkers.
        signature = inspect.signature(found, annotation_format=Format.FORWARDREF)
    except AttributeError, TypeError, ValueError:
        return False
    parameters = [each for each in signature.parameters.values() if each.name != "self"]
    names = [each.name for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    expected = listed.removesuffix("...").replace(",", " ").split()
    if listed.endswith("..."):
        del names[len(expected) :]
    # A tracing library may have wrapped the method in one that takes `*args`.
    is_variadic = any(each.kind == each.VAR_POSITIONAL for each in parameters)
    return names == (expected[: len(names)] if is_variadic else expected)
