"""Gets an instance and a permit for one call, which then runs like any guarded call.

The permit is the service's, unless the instance needs the permission of its own breaker.
"""

import functools
import inspect
from collections.abc import Collection, Iterator
from time import monotonic
from typing import Any, Protocol, cast

from ..base.alarms import Alarm
from ..base.names import checked
from ..cache.sharing import CacheScope
from ..call import nesting
from ..call.attempt import Attempt, WaitingClient
from ..fallback import Fallbacks
from ..outcome.classifier import Classifier, Classify
from ..permit import Permit
from ..rejected import Rejected
from ..service import Function, Service
from ..wait.waiter import Waiter
from ..wait.waiting import WaitingService, deferred
from .instances import Instance, InstanceCall, Instances
from .picker import Picker
from .weights import Subscription, Weights


class ChoosingClient(WaitingClient, Protocol):
    """The part of `Client` that a choice needs."""

    def service(self, path: str, *, wait: float | None = None) -> Service: ...
    def _instances_of(self, path: str) -> Instances: ...
    def _weights(self, path: str, offered: int) -> tuple[Weights, Subscription | None]: ...
    def _report_test(self, path: str, instance: str) -> None: ...


class Choice(WaitingService):
    """A handle for a single call. Its wait may be zero."""

    _client: ChoosingClient

    def __init__(self, client: ChoosingClient, service: Service, instances: Collection[str], *, is_ordered: bool) -> None:
        plain, wait = (service._plain, service._wait) if isinstance(service, WaitingService) else (service, 0)
        super().__init__(client, plain, wait)
        if isinstance(instances, (str, bytes)):
            raise TypeError("the instances must be a list of strings, not one string")
        self._offered = instances if isinstance(instances, (list, tuple)) else tuple(instances)
        if not self._offered:
            raise ValueError("at least one instance is required")
        self._siblings = client._instances_of(self.path)
        self._instance = self._siblings.at(self._offered, 0)
        self._picker = Picker(self._siblings, self._offered, is_ordered=is_ordered)

    def run(self, function: Function, fallback: Function | None, on_failure: bool, classify: Classify | None) -> Any:
        """Makes the call, or returns its coroutine."""

        def call() -> Any:
            return function(self._instance.given)

        async def start_generator() -> Any:
            return call()

        run, classifier = self._runner(function, classify), Classifier(classify) if classify else None
        if self._wait and inspect.isasyncgenfunction(function):
            return deferred(lambda: self._run_async(start_generator, fallback, (), {}, classifier))
        if not on_failure or fallback is None:
            return run(call, fallback, (), {}, classifier)
        fallbacks = Fallbacks(self._client, self.path, run, call, None, CacheScope("", call, ()), fallback, classify)
        return value_of(fallbacks) if run == self._run_async else fallbacks.call().value

    def targets(self) -> Iterator[Service]:
        """Picks one instance after another, and yields the service or endpoint that must permit each. There is at least one."""
        self._refresh()
        skipped: set[str] = set()
        has_target = False
        while instance := self._picker.pick_first(lambda instance: instance.name not in skipped):
            self._instance, target = instance, self._target_of(instance)
            if target is self._plain or not target._is_open():
                has_target = True
                yield target
            skipped.add(instance.name)
            self._picker.was_rejected = True
        if not has_target:
            # Its breaker has the reason for the rejection.
            yield self._endpoint(self._instance)

    def _acquire(self, is_guard: bool) -> Permit:
        return self._begin(super()._acquire(is_guard) if self._wait else self._acquire_without_wait(is_guard))

    async def _acquire_async(self) -> Permit:
        return self._begin(await (super()._acquire_async() if self._wait else self._acquire_without_wait_async()))

    def _acquire_at_once(self) -> None:
        """The waiter's first attempt picks the instance."""
        self._prepare()

    def _waiter(self, alarm: Alarm, *, is_guard: bool) -> Waiter:
        return _ChoosingWaiter(self, alarm, is_guard=is_guard)

    def _acquire_without_wait(self, is_guard: bool) -> Permit:
        while isinstance(found := self._search(), Service):
            if self._confirm(found, permit := found._acquire(is_guard)):
                return permit
        return found

    async def _acquire_without_wait_async(self) -> Permit:
        while isinstance(found := self._search(), Service):
            if self._confirm(found, permit := await found._acquire_async()):
                return permit
        return found

    def _search(self) -> Permit | Service:
        """Returns an endpoint's permit, or where to acquire one as usual. Raises `Rejected`."""
        crowded: Instance | None = None
        for target in self.targets():
            if target is self._plain:
                return target
            self._prepare()
            try:
                return self._announce(nesting.acquire(target, True, self._attempt))
            except Rejected as rejected:
                refusal = rejected.with_traceback(None)
            if refusal._would_wait:
                # A busy moment must not send the call to a backup, or to an instance that hangs.
                return target
            if refusal.code == "pool_full" and (crowded is None or len(self._instance.calls) < len(crowded.calls)):
                crowded = self._instance
            if refusal.service != target.path:
                break
        if crowded:
            # The pool counts only the rejection of an ordinary call.
            self._instance = crowded
            return self._endpoint(crowded)
        self._client._count(rejected=1)
        self._announce_rejection(refusal)
        raise refusal

    def _attempt(self, target: nesting.Nestable) -> Permit:
        endpoint = cast(Service, target)
        return endpoint._acquire_nested_at_once() or Attempt(self._client, endpoint, 0, is_queued=False).make()

    def _confirm(self, target: Service, permit: Permit) -> bool:
        """Picks again if the service's permit took a while. Cancels it if it no longer covers any instance."""
        if target is not self._plain or monotonic() - self._refreshed_at < PICK_LASTS:
            return True
        before, instance = self._picker.weights, None
        try:
            self._refresh()
            instance = self._picker.pick_first(lambda instance: self._target_of(instance) is target)
            if instance is None and self._picker.weights == before:
                # The list has changed, so another search might never end.
                instance = self._instance
        finally:
            if instance is None:
                permit.cancel()
        self._instance = instance or self._instance
        return instance is not None

    def _refresh(self) -> None:
        self._picker.weights, self._subscription = self._client._weights(self.path, len(self._offered) or 1)
        self._refreshed_at = monotonic()

    def _target_of(self, instance: Instance) -> Service:
        is_guarded = self._picker.weights.guards_all or self._picker.standing(instance).is_guarded
        return self._endpoint(instance) if is_guarded else self._plain

    def _endpoint(self, instance: Instance) -> Service:
        return self._client.service(_endpoint_path(self.path, instance.name), wait=0)

    def _begin(self, permit: Permit) -> Permit:
        if self._instance is self._picker.tested:
            self._client._report_test(self.path, self._instance.name)
        permit._observer = InstanceCall(self._siblings, self._instance, self._subscription)
        return permit


class _ChoosingWaiter(Waiter):
    """Waits in the service's queue, and picks anew for each attempt."""

    def __init__(self, choice: Choice, alarm: Alarm, *, is_guard: bool) -> None:
        super().__init__(choice._client, choice._plain, choice._wait, alarm, is_guard=is_guard)
        self._choice = choice

    def _attempt(self, service: Service) -> bool:
        for target in self._choice.targets():
            if super()._attempt(target):
                return True
            if target is service or self._refusal.would_wait or self._refusal.service != target.path:
                break
        return False

    def _queue_for(self, _service: Service) -> Service:
        return self._service


async def value_of(fallbacks: Fallbacks) -> Any:
    """Makes an async call, and returns its plain result."""
    return (await fallbacks.call_async()).value


@functools.lru_cache(maxsize=4_096)
def _endpoint_path(service: str, instance: str) -> str:
    """Returns the name of an instance's breaker, or the service's if that would be invalid."""
    try:
        return checked(f"{service}/{instance}")
    except ValueError:
        return service


PICK_LASTS = 0.001  # Seconds.
