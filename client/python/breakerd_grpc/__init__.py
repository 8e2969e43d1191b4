"""Guards the calls of `grpc` and `grpc.aio`, and marks the requests of their servers:

    channel = guard(grpc.insecure_channel(target), client)
    server = grpc.server(pool, interceptors=[ServerInterceptor(client)])

The channel is wrapped, because gRPC's client interceptors change how calls behave, and cannot see whether a caller is reading.

`reachable` leaves out a channel until gRPC has reconnected it. gRPC's pauses between those attempts grow to two minutes, unless
you set `grpc.max_reconnect_backoff_ms`.
"""

from collections.abc import Callable
from typing import cast

import grpc

import breakerd

from .aio import AsyncChannel
from .blocking import BlockingChannel
from .channels import reachable, service_of
from .servers import AsyncServerInterceptor, ServerInterceptor

__all__ = ["AsyncServerInterceptor", "ServerInterceptor", "guard", "reachable", "service_of"]


def guard[Channel: (grpc.Channel, grpc.aio.Channel)](
    channel: Channel, client: breakerd.Client, key: Callable[[str], str] = service_of, *, wait: float | None = None
) -> Channel:
    """Returns a channel that guards each call. Closing it closes the wrapped channel.

    `key` returns the service of a method such as `/shop.Payments/Charge`. The default is `shop.Payments`, which also applies
    if `key` raises or returns an invalid name.

    A rejection is a `grpc.RpcError` with the status `UNAVAILABLE`, and with `breakerd.Rejected` as its `__cause__`. Like any
    status, it is raised when a future or a stream is read.

    `wait` is how many seconds a call may wait for its permit, and overrides the `wait` of `client`. A call's `timeout`
    includes the wait, and a cancellation ends the wait. Futures and streams are returned at once. Outside `grpc.aio`, each of
    them waits for its permit in its own thread. Once 1,000 are waiting on a channel, further calls block the caller instead.

    The policy's timeout applies only to unary calls. A stream's latency is the time to its headers, and the stream counts as a
    success if it is still open a second after them. A cancelled upload, and a message that is invalid or too large, are not
    failures.
    """
    if not isinstance(channel, (grpc.Channel, grpc.aio.Channel)):
        raise TypeError(f"expected a channel of grpc or grpc.aio, not {type(channel)}")
    guarded: Callable[..., object] = AsyncChannel if isinstance(channel, grpc.aio.Channel) else BlockingChannel
    return cast(Channel, guarded(channel, client, key, wait))
