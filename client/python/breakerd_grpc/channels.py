"""What the guarded channels of both APIs have in common."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ClassVar

import breakerd
from breakerd import mistakes
from breakerd.names import is_well_formed
from breakerd.waiting import checked_wait

from .invocations import Invocation, Method


def service_of(method: str) -> str:
    """Returns `shop.Payments` for `/shop.Payments/Charge`."""
    return method.removeprefix("/").partition("/")[0]


class GuardedChannel:
    """Creates guarded methods."""

    _methods: ClassVar[dict[str, type[Method]]]  # By the kind of call.

    def __init__(self, channel: Any, client: breakerd.Client, key: Callable[[str], str], wait: float | None) -> None:
        self._wrapped, self._client, self._key = channel, client, key
        self._wait = None if wait is None else checked_wait(wait)
        self._waiting: set[Invocation] = set()

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_wrapped"), name)

    def unary_unary(self, method: str, *args: Any, **options: Any) -> Any:
        return self._method("unary_unary", method, args, options)

    def unary_stream(self, method: str, *args: Any, **options: Any) -> Any:
        return self._method("unary_stream", method, args, options)

    def stream_unary(self, method: str, *args: Any, **options: Any) -> Any:
        return self._method("stream_unary", method, args, options)

    def stream_stream(self, method: str, *args: Any, **options: Any) -> Any:
        return self._method("stream_stream", method, args, options)

    def _method(self, kind: str, method: str | bytes, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
        plain = getattr(self._wrapped, kind)(method, *args, **options)
        name = method.decode(errors="replace") if isinstance(method, bytes) else method
        return self._methods[kind](plain, name, kind, self._service, self._waiting)

    def _service(self, method: str) -> breakerd.Service | None:
        try:
            return self._client.service(self._key(method), wait=self._wait)
        except Exception as error:
            if self._client._raises_mistakes:
                raise
            mistakes.warn("key of a gRPC call", error, "the gRPC service's name applies, if that is valid")
        if is_well_formed(name := service_of(method)):
            return self._client.service(name, wait=self._wait)
        self._client._count(unguarded=1)
        return None
