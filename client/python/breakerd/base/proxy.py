"""Objects that pass for others."""

import functools
from collections.abc import Callable
from types import MethodType
from typing import Any


class Proxy:
    """Has the attributes of the wrapped object, and passes `isinstance` checks for its type."""

    __slots__ = ("__weakref__", "_wrapped")
    _wrapped: Any

    def __init__(self, wrapped: Any) -> None:
        self._wrapped = wrapped

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        kind: type = self._wrapped.__class__
        return kind

    def __getattr__(self, name: str) -> Any:
        return getattr(self._wrapped, name)

    def __setattr__(self, name: str, value: Any) -> None:
        if hasattr(type(self), name):
            object.__setattr__(self, name, value)
        else:
            setattr(self._wrapped, name, value)

    def __delattr__(self, name: str) -> None:
        delattr(self._wrapped, name)


def proxy_class(kind: type, base: type[Proxy], **methods: Callable[..., Any]) -> type:
    """Builds a proxy class with the special methods of `kind`. Those of `methods` that `kind` has replace its own."""
    members = {name: value for each in reversed(kind.__mro__) for name, value in vars(each).items()}
    forwarded = {name: members[name] and _forward(name) for name in SPECIAL if name in members}
    replaced = {name: method for name, method in methods.items() if name in members}
    return type(kind.__name__, (base,), {"__slots__": (), "__doc__": kind.__doc__, **forwarded, **replaced})


def _forward(name: str) -> Callable[..., Any]:
    def method(self: Proxy, /, *args: Any, **kwargs: Any) -> Any:
        if name in ("__eq__", "__ne__") and isinstance(args[0], Proxy):
            args = (args[0]._wrapped,)
        result = getattr(self._wrapped, name)(*args, **kwargs)
        return self if result is self._wrapped else result

    return method


class GeneratorFunction(Proxy):
    """A guarded generator function. Frameworks inspect its code, but a real one could not reject a call until it is read."""

    __slots__ = ("__dict__", "_call")
    __setattr__: Any = object.__setattr__
    __delattr__ = object.__delattr__

    def __init__(self, function: Callable[..., Any], call: Callable[..., Any]) -> None:
        super().__init__(function)
        self._call = call
        functools.update_wrapper(self, function)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._call(*args, **kwargs)

    def __get__(self, instance: object, _owner: type | None = None) -> Any:
        return self if instance is None else MethodType(self, instance)

    def __reduce__(self) -> str:
        return str(self.__qualname__)


# Python looks these up on the type, so `__getattr__` does not forward them.
SPECIAL = [
    f"__{name}__"
    for names in (
        "repr str bytes format dir bool hash eq ne lt le gt ge call reduce_ex copy add sub and or xor invert",
        "len length_hint contains getitem setitem delitem iter next reversed aiter anext",
    )
    for name in names.split()
]
