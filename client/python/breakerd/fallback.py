"""Answers rejected and failed calls: by the policy's rule, and then by the caller's function."""

import inspect
import json
import logging
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Literal, Protocol

from .base import mistakes
from .base.wire import CACHED, DEFAULT, DEGRADED
from .cache.cache import Cache, Key, Limits
from .cache.sharing import CacheScope
from .call.inner import InnerCalls
from .outcome.attribution import attribution
from .outcome.causes import is_control_flow, rejection_in
from .outcome.classifier import Classifier, Classify
from .outcome.outcomes import FAILURES, GOOD, as_reported, is_negative, is_unserved, of_answer
from .outcome.results import IGNORED

Function = Callable[..., Any]


@dataclass(frozen=True)
class Answer[T]:
    """The result of a function that is decorated with `Service.policy_fallback`.

    `source` says where `value` comes from: the call itself (`fresh`), an earlier call with the same key (`cached`), the
    policy's `default_value` (`default`), or the caller's fallback function (`fallback`).
    """

    value: T
    source: Literal["fresh", "cached", "default", "fallback"]
    age: float = 0.0  # The age of a cached value in seconds, and otherwise 0.


class Rule:
    """The last known `fallback` of a service's policy, with its cache."""

    def __init__(self) -> None:
        self.current: tuple[Any, ...] | None = None  # The strategy, then its fields in protocol order.
        self.listed: list[str] = []  # The errors in the policy's lists, as `attribution` takes them.
        self.asked_at = -math.inf
        self.cache = Cache()
        self._logged: str | None = None

    def update(self, strategy: str, *fields: Any) -> None:
        """Takes the agent's rule."""
        limits = Limits()
        if strategy == "cached_response":
            age_ms, entries, size = fields
            limits = Limits(age_ms / 1e3, entries or ENTRIES_DEFAULT, size or BYTES_DEFAULT)
        self.cache.limit(limits)
        self.current = (strategy, *fields)

    def log_unfollowed(self, path: str, strategy: str) -> None:
        """Logs once that a strategy has no effect."""
        if self._logged != strategy:
            self._logged = strategy
            logging.getLogger("breakerd").warning("calls to %s cannot follow the fallback strategy %s", path, strategy)


class RuleSource(Protocol):
    """The part of `Client` that fallbacks need."""

    def _rule(self, path: str, *, is_awaited: bool) -> Rule: ...
    def _report_fallback(self, path: str, kind: int, answered: bool) -> None: ...


@dataclass(frozen=True)
class Fallbacks:
    """A guarded function and its fallbacks. Without `key`, the policy's rule does not apply."""

    client: RuleSource
    path: str
    guard: Callable[[Function, None, tuple[Any, ...], dict[str, Any], Classifier | None], Any]
    function: Function
    key: Callable[..., object] | None
    scope: CacheScope
    fallback: Function | None
    classify: Classify | None

    def call(self, /, *args: Any, **kwargs: Any) -> Answer[Any]:
        """Makes a call."""
        key, inner = self._key(args, kwargs), InnerCalls(self.path, self.function)
        classifier = None if self.classify is None else Classifier(self.classify)
        try:
            value = self.guard(inner.run, None, args, kwargs, classifier)
        except Exception as error:
            key = self._unless_denied(key, error, inner, classifier)
            if _lets_pass(error, inner) or (answer := self._instead(key, error, args, kwargs)) is None:
                raise
            return answer
        if inspect.iscoroutine(value):
            value.close()
            raise TypeError("a function that returns a coroutine must be `async def` for a fallback to see its failures")
        if self._accepts(key, value, inner, classifier) or (answer := self._instead(key, None, args, kwargs)) is None:
            return Answer(value, "fresh")
        # Nobody else can release the connection of the failed response.
        with suppress(Exception):
            value.close()
        return answer

    async def call_async(self, /, *args: Any, **kwargs: Any) -> Answer[Any]:
        """Makes a call of an async function."""
        key, inner = self._key(args, kwargs), InnerCalls(self.path, self.function)
        classifier = None if self.classify is None else Classifier(self.classify)
        try:
            value = await self.guard(inner.run_async, None, args, kwargs, classifier)
        except Exception as error:
            key = self._unless_denied(key, error, inner, classifier)
            if _lets_pass(error, inner) or (answer := await self._instead_async(key, error, args, kwargs)) is None:
                raise
            return answer
        if (
            self._accepts(key, value, inner, classifier)
            or (answer := await self._instead_async(key, None, args, kwargs)) is None
        ):
            return Answer(value, "fresh")
        with suppress(Exception):
            await resolved(value.aclose() if hasattr(value, "aclose") else value.close())
        return answer

    def _key(self, args: Any, kwargs: Any) -> Key | None:
        if self.key is None:
            return None
        try:
            key = self.key(*args, **kwargs)
        except Exception as error:
            key = error
        if isinstance(key, (str, int)) and not isinstance(key, bool):
            return self.scope.key(key)
        mistakes.warn("key of a fallback", key, "expected a string or an integer, so the call does not use the cache")
        return None

    def _unless_denied(self, key: Key | None, error: Exception, inner: InnerCalls, classifier: Classifier | None) -> Key | None:
        """Returns the key if the cache may answer this exception, and otherwise evicts it."""
        if key is None:
            return None
        rule = self.client._rule(self.path, is_awaited=not _lets_pass(error, inner))
        decided = classifier and classifier.outcome
        is_attributed = decided[0] in FAILURES if decided else attribution(error, rule.listed)
        if is_attributed is None:
            is_attributed = inner.outage is not None
        if is_attributed and not inner.has_negative_answer and (inner.has_failed or not is_negative(*as_reported(error)[:2])):
            return key
        rule.cache.invalidate(key)
        return None

    def _accepts(self, key: Key | None, value: object, inner: InnerCalls, classifier: Classifier | None) -> bool:
        """Returns whether a result needs no fallback, and updates the cache."""
        outcome = (classifier and classifier.outcome) or of_answer(value)
        is_good = outcome == GOOD and inner.have_succeeded
        hides_denial = inner.has_failed and inner.outage is None and outcome[0] not in FAILURES
        if key is not None and not is_good and (inner.has_negative_answer or is_negative(*outcome[:2]) or hides_denial):
            self.client._rule(self.path, is_awaited=False).cache.invalidate(key)
        if outcome[0] in FAILURES or inner.has_failed:
            return False
        if self.key:
            cache, strategy, *_ = self._policy(is_awaited=False)
            if strategy == "cached_response" and key is not None and is_good:
                cache.store(key, value, inner.began)
        return True

    def _instead(self, key: Key | None, error: Exception | None, args: Any, kwargs: Any) -> Answer[Any] | None:
        answer = self._by_policy(key, error)
        if answer or self.fallback is None:
            return answer
        with falling_back(self.client, self.path, error):
            return Answer(self.fallback(*args, **kwargs), "fallback")

    async def _instead_async(self, key: Key | None, error: Exception | None, args: Any, kwargs: Any) -> Answer[Any] | None:
        answer = self._by_policy(key, error)
        if answer or self.fallback is None:
            return answer
        with falling_back(self.client, self.path, error):
            return Answer(await resolved(self.fallback(*args, **kwargs)), "fallback")

    def _by_policy(self, key: Key | None, error: Exception | None) -> Answer[Any] | None:
        if self.key is None:
            return None
        cache, strategy, *fields = self._policy(is_awaited=True)
        if strategy == "cached_response":
            found = None if key is None else cache.find(key)
            kind, answer = CACHED, found and Answer(found[0], "cached", found[1])
        elif strategy == "default_value":
            kind, answer = DEFAULT, Answer(json.loads(fields[0]), "default")
        else:
            return None
        if not _is_drill(error):
            self.client._report_fallback(self.path, kind, answer is not None)
        return answer

    def _policy(self, *, is_awaited: bool) -> tuple[Any, ...]:
        """Returns the cache, the strategy and its fields."""
        rule = self.client._rule(self.path, is_awaited=is_awaited)
        strategy, *fields = rule.current or ("off",)
        if strategy not in FOLLOWED and not (strategy == "degraded_function" and self.fallback):
            rule.log_unfollowed(self.path, strategy)
        return rule.cache, strategy, *fields


@contextmanager
def falling_back(client: RuleSource, path: str, error: Exception | None) -> Iterator[None]:
    """Reports whether the caller's fallback returned an answer, unless a drill caused it."""
    fallbacks_run.set(fallbacks_run.get() + 1)
    answered = False
    try:
        yield
        answered = True
    finally:
        if not _is_drill(error):
            client._report_fallback(path, DEGRADED, answered)


async def resolved(value: Any) -> Any:
    """Awaits a value if it is awaitable."""
    return await value if inspect.isawaitable(value) else value


def _lets_pass(error: Exception, inner: InnerCalls) -> bool:
    """Returns whether an exception needs no fallback."""
    hides_failure = inner.has_failed and as_reported(error)[0] == IGNORED
    return is_control_flow(error) or not (hides_failure or is_unserved(error) or rejection_in(error))


def _is_drill(error: Exception | None) -> bool:
    rejection = None if error is None else rejection_in(error)
    return rejection is not None and rejection.is_drill


# Counts the fallback functions that have run, so that a retry does not mistake a fallback's result for a success.
fallbacks_run = ContextVar("breakerd_fallbacks_run", default=0)

FOLLOWED = ("off", "cached_response", "default_value")
ENTRIES_DEFAULT, BYTES_DEFAULT = 1_000, 16 << 20  # As in all libraries.
