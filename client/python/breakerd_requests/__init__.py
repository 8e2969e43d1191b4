"""Guards calls made with `requests`:

    session = requests.Session()
    for scheme in ("http://", "https://"):
        session.mount(scheme, BreakerAdapter(breakerd.Client()))

Each request is a call to the service named by `key`, by default its host. Redirects are separate calls; the adapter's
own retries are not. Rejected requests raise `breakerd.Rejected`. Proxies, `verify` and certificates come from the
session. A request without a time-out gets the policy's.

A call ends when its response has been read or reading fails, even with `stream=True`. 5xx is a failure, 429 is
throttled, and other 4xx are ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import urlsplit

from requests import PreparedRequest, Response
from requests.adapters import HTTPAdapter

import breakerd
from breakerd.hosts import host_name
from breakerd.permit import Reading
from breakerd.streams import watch_request

__all__ = ["BreakerAdapter", "host_of"]


def host_of(request: PreparedRequest) -> str:
    """Returns the host, with its port unless that is the default."""
    address = urlsplit(request.url or "")
    return host_name(address.scheme, address.hostname or "localhost", address.port)


class BreakerAdapter(HTTPAdapter):
    """An adapter that acquires a permit for each request. Other options are passed to `HTTPAdapter`."""

    def __init__(self, client: breakerd.Client, key: Callable[[PreparedRequest], str] = host_of, **options: Any) -> None:
        super().__init__(**options)
        self._client = client
        self._key = key

    def send(self, request: PreparedRequest, stream: bool = False, timeout: Any = None, *rest: Any, **options: Any) -> Response:
        """Sends the request, if it is allowed."""
        permit = self._client.service(self._key(request)).acquire_for_guard()
        watch_request(request.headers.get("accept"), permit)
        try:
            response = super().send(request, stream, timeout or permit.call_timeout, *rest, **options)
        except BaseException as error:
            permit.failure(error)
            raise
        response.raw = _Body(response.raw, Reading.of_status(permit, response.status_code, response.headers))
        return response


class _Body:
    """A proxy for the `urllib3` response that reports how reading it ends."""

    def __init__(self, raw: Any, reading: Reading) -> None:
        self._raw = raw
        self._reading = reading

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return type(self._raw)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._raw, name)

    def __iter__(self) -> Iterator[bytes]:
        return self._reading.all_of(self._raw)

    def stream(self, *args: Any, **options: Any) -> Iterator[bytes]:
        """Yields the body in chunks; `requests` reads it this way."""
        return self._reading.all_of(self._raw.stream(*args, **options))

    def read(self, *args: Any, **options: Any) -> bytes:
        """Reads all or part of the body."""
        with self._reading.piece():
            found: bytes = self._raw.read(*args, **options)
        if not found:
            self._reading.end()
        return found

    def close(self) -> None:
        """Ends the call. Closing early is not a failure."""
        self._reading.end()
        self._raw.close()
