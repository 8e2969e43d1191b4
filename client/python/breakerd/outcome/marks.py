"""Remembers for which call an exception was reported, so that an outer guard does not count it again."""

from typing import Any, NamedTuple

from .results import Outcome


class Mark(NamedTuple):
    """The call that an exception has ended."""

    path: str
    began: int
    thread: int
    is_callers: bool  # Whether the caller caused it, as with an error of an upload's source.
    outcome: Outcome | None = None  # Set if `classify` has decided it.


class _Attributes(dict[str, Any]):
    """Replaces an exception's `__dict__`. Applications log and serialize its items, and exceptions have no weak references."""

    __slots__ = ("mark",)
    mark: Mark

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (), None, None, iter(self.items())


def set_mark(error: BaseException, mark: Mark) -> None:
    """Marks an exception without adding an attribute."""
    attributes = _Attributes(vars(error))
    attributes.mark = mark
    vars(BaseException)["__dict__"].__set__(error, attributes)


def mark_of(error: BaseException) -> Mark | None:
    """Returns the mark of the last guard that has reported the exception."""
    attributes = vars(error)
    return attributes.mark if isinstance(attributes, _Attributes) else None
