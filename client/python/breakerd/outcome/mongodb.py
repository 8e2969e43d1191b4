"""Finds the server's code in an error of PyMongo or Motor."""

from collections.abc import Mapping

from .causes import attribute


def mongo_code(error: object) -> str | None:
    """Returns a code of the error table, or None if the server has not answered."""
    details = attribute(error, "details")
    if isinstance(details, Mapping) and "writeErrors" in details:
        # The code of a bulk write says only that some of its parts have failed.
        parts = (details.get("error"), *(details["writeErrors"] or ()), *(details.get("writeConcernErrors") or ()))
        error = next(filter(None, parts), error)
    number = _number(error) or _number(attribute(error, "details"))
    return f"mongo_{number}" if isinstance(number, int) else None


def _number(error: object) -> object:
    return error.get("code") if isinstance(error, Mapping) else attribute(error, "code")
