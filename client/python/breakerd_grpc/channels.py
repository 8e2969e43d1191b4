"""The code that the guarded channels of `grpc` and `grpc.aio` share."""

from collections.abc import Callable, Mapping
from typing import Any, ClassVar

import grpc

import breakerd
from breakerd.base import mistakes
from breakerd.base.names import is_well_formed
from breakerd.wait.waiting import checked_wait

from .invocations import Invocation, Method


def service_of(method: str) -> str:
    """Returns `shop.Payments` for `/shop.Payments/Charge`."""
    return method.removeprefix("/").partition("/")[0]


def reachable(channels: Mapping[str, grpc.Channel | grpc.aio.Channel]) -> list[str]:
    """Returns the instances for one call of `choose`: the keys of the guarded channels that are not known to be disconnected.

    A channel that is closed or has failed to connect is left out, until gRPC has reconnected it. A channel that has only lost
    its connection is still included, so one call may fail on it. If all channels are disconnected, all keys are returned, so
    that the call fails with gRPC's own error.

    This function never blocks. Outside `grpc.aio`, it makes gRPC watch each channel in a thread, until the channel is closed
    or dropped. That thread may print a harmless `ValueError` if the channel is closed while it connects.
    """
    return [name for name, channel in channels.items() if not _is_disconnected(channel)] or list(channels)


def _is_disconnected(channel: object) -> bool:
    if not isinstance(channel, GuardedChannel):
        raise TypeError(f"expected a channel from breakerd_grpc.guard, not {type(channel)}")
    # A failed channel keeps this state while it reconnects. An idle one may be healthy, and connects for its next call.
    return channel._connectivity() in (grpc.ChannelConnectivity.TRANSIENT_FAILURE, grpc.ChannelConnectivity.SHUTDOWN)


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

    def _connectivity(self) -> grpc.ChannelConnectivity:
        """Returns the last known state. The first call makes the channel connect."""
        raise NotImplementedError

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
