"""Makes a call of each attempt of urllib3's `Retry`. urllib3 still runs the loop, and the application's `Retry` decides."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import Any

import requests
from urllib3 import Retry, connection_from_url, exceptions

from breakerd import Permit, Rejected
from breakerd.call import inner
from breakerd.call.backoff import is_final
from breakerd.http.exchange import Exchange
from breakerd.pool.progress import Binding

REJECTIONS_MAX = 1_000  # Ends a `Retry` without a limit, as the recursion limit does in urllib3.
# The first match decides.
ERRORS = {
    exceptions.NewConnectionError: requests.ConnectionError,
    exceptions.ConnectTimeoutError: requests.ConnectTimeout,
    exceptions.ReadTimeoutError: requests.ReadTimeout,
    exceptions.ProxyError: requests.exceptions.ProxyError,
    exceptions.SSLError: requests.exceptions.SSLError,
}


class _ExhaustedError(Exception):
    """Carries a rejection through requests, which would wrap it in a plain `ConnectionError`."""


class Attempts(Retry):
    """Stands for the application's `Retry` during one request. Creating it gets the first permit, or raises `Rejected`."""

    def __init__(
        self,
        retry: Retry,
        request: requests.PreparedRequest,
        acquire: Callable[[], Permit],
        backing_off: Callable[[], AbstractContextManager[bool]],
    ) -> None:
        self._backing_off = backing_off
        self.retry, self._request, self._acquire = retry, request, acquire
        self.exchange = Exchange(self._permit(), request)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "retry"), name)

    def run(self, adapter: object, send: Callable[[], requests.Response]) -> requests.Response:
        """Sends the request with this object as the adapter's `max_retries`."""
        token = _sending.set((adapter, self))
        try:
            response = send()
        except _ExhaustedError as exhausted:
            rejected = exhausted.args[0]
        else:
            if getattr(response.raw, "retries", None) is self:
                response.raw.retries = self.retry
            return response
        finally:
            _sending.reset(token)
        # An earlier attempt's error has already been reported.
        rejected.__context__ = None
        raise rejected

    def new(self, **options: Any) -> Any:
        return self.retry.new(**options)

    def is_retry(self, *args: Any, **options: Any) -> bool:
        return self.retry.is_retry(*args, **options)

    def increment(self, *args: Any, **options: Any) -> Attempts:
        """Ends an attempt. The adapter reports the error of the last one."""
        if (response := options.get("response")) is not None:
            self.exchange.permit.answered(response.status, response.headers)
        self.retry = self.retry.increment(*args, **options)
        if (error := options.get("error")) is not None:
            self.exchange.fail(_as_in_requests(error))
        return self

    def sleep(self, *args: Any, **options: Any) -> None:
        """Backs off, and begins the next attempt."""
        self.retry.sleep(*args, **options)
        try:
            permit = self._permit()
        except Rejected as rejected:
            raise _ExhaustedError(rejected) from None
        self.exchange.begin(permit, self._request)
        if service := permit._service():
            # A repeatable request must learn of it, and the fast path tells no observer.
            inner.observe(service.path, permit)

    def _permit(self) -> Permit:
        for _ in range(REJECTIONS_MAX):
            try:
                return self._acquire()
            except Rejected as rejected:
                if is_final(rejected) or not self._spend_retry(rejected) or not self._back_off():
                    raise
        return self._acquire()

    def _back_off(self) -> bool:
        with self._backing_off() as has_room:
            if has_room:
                self.retry.sleep()
            return has_room

    def _spend_retry(self, rejected: Rejected) -> bool:
        # A subclass of `Retry` may read the pool's host. This pool never connects.
        pool: Any = connection_from_url(self._request.url or "")
        error = exceptions.NewConnectionError(pool, str(rejected))
        error.__cause__ = rejected
        try:
            self.retry = self.retry.increment(self._request.method, self._request.path_url, error=error, _pool=pool)
        except exceptions.HTTPError:
            return False
        return True


class MaxRetries:
    """An adapter's `max_retries`, which requests reads while it sends. Threads share the adapter, but not their attempts."""

    def __get__(self, adapter: object, _kind: object = None) -> Any:
        if adapter is None:
            return self
        sender, attempts = _sending.get()
        return attempts if sender is adapter else own_retries(adapter)

    def __set__(self, adapter: object, retries: object) -> None:
        vars(adapter)["max_retries"] = retries


def send_once(adapter: object, send: Callable[[], requests.Response]) -> requests.Response:
    """Sends a request without the adapter's `max_retries`."""
    with Binding(_sending, (adapter, Retry(0, read=False))):
        return send()


def own_retries(adapter: object) -> Any:
    """Returns the `max_retries` that the application has set."""
    return vars(adapter).get("max_retries")


def _as_in_requests(error: Exception) -> Exception:
    """Wraps an error, so that a policy's lists match it in every attempt."""
    wrapper = next((ours for kind, ours in ERRORS.items() if isinstance(error, kind)), requests.ConnectionError)(error)
    wrapper.__cause__ = error
    return wrapper


_sending: ContextVar[tuple[object, Retry | None]] = ContextVar("breakerd_attempts", default=(None, None))
