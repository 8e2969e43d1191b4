"""Keeps a service's last good results.

Results are pickled, which gives their size and keeps callers from changing them. The bytes never leave the process.
"""

import io
import logging
import pickle
import threading
import weakref
from collections import OrderedDict
from dataclasses import dataclass, field
from time import monotonic
from types import FunctionType
from typing import Any, NamedTuple

from ..base import mistakes
from ..base.proxy import Proxy


class Limits(NamedTuple):
    """The bounds of a cache."""

    age: float = 0.0
    entries: int = 0
    size: int = 0


class Owner:
    """Identifies one decoration of a function, and remains after that decoration has been garbage-collected."""

    def __init__(self, decoration: object) -> None:
        self._decoration = weakref.ref(decoration)
        self.calls = 0

    def was_temporary(self) -> bool:
        """Returns whether the decoration is gone after a single call."""
        return self.calls == 1 and self._decoration() is None


@dataclass(frozen=True)
class Key:
    """Identifies a result. `scope` is the name of a cache, or stands for a function."""

    scope: object
    value: str | int
    owner: Owner | None  # None for a named cache.
    may_inherit: bool = field(compare=False)  # Whether `scope` still describes the function.

    @property
    def subject(self) -> object:
        """The scope and the value, without the owner. Matching decorations have the same subject for the same call."""
        return self.scope, self.value


class _Entry(NamedTuple):
    key: Key
    frozen: str | bytes | tuple[bytes, list[object]]
    size: int
    stored_at: float


class Cache:
    """Results by key. The least recently used are evicted first."""

    def __init__(self) -> None:
        self._limits = Limits()
        self._entries: OrderedDict[Key, _Entry] = OrderedDict()
        self._invalidated_at: dict[int, float] = {}  # The time of the last invalidation, by the hash of a key's subject.
        # For each subject, the keys of the latest results that decorations have stored in their first call.
        self._first_results: dict[object, list[Key]] = {}
        self._has_warned = False
        self._forgotten_at = 0.0  # When `_invalidated_at` was last cleared. It applies to subjects without an entry there.
        self.forked()

    def forked(self) -> None:
        """Resets the lock and the size after a fork, because a thread of the parent may have been updating the cache."""
        self._lock = threading.Lock()
        self._size = sum(entry.size for entry in self._entries.values())

    def limit(self, limits: Limits) -> None:
        """Applies new bounds."""
        with self._lock:
            self._limits = limits
            self._evict()

    def store(self, key: Key, value: object, began: float) -> None:
        """Replaces the key's result, unless the key was invalidated after the time at which the call `began`.

        If the new result cannot be cached, the older result is still removed.
        """
        try:
            frozen = value if type(value) is str or type(value) is bytes else _freeze(value)
            size = len(str(key.value)) + len(frozen[0] if isinstance(frozen, tuple) else frozen)
            entry = _Entry(key, frozen, size, monotonic())
        except Exception as error:
            mistakes.warn("result for cached_response", error, "it is not cached")
            entry = None
        with self._lock:
            if began < self._invalidated_at.get(hash(key.subject), self._forgotten_at):
                return
            self._remove(*self._readable(key))
            if entry and entry.size <= self._limits.size:
                self._entries[key] = entry
                self._size += entry.size
                if key.owner and key.owner.calls == 1:
                    self._first_results[key.subject] = [key, *self._first_results.get(key.subject, ())][:FIRST_RESULTS_MAX]
                self._evict()

    def invalidate(self, key: Key) -> None:
        """Removes the key's result, and keeps the calls in flight from restoring it."""
        with self._lock:
            self._remove(*self._readable(key))
            self._first_results.pop(key.subject, None)
            self._invalidated_at[hash(key.subject)] = monotonic()
            if len(self._invalidated_at) > INVALIDATIONS_MAX:
                self._forgotten_at = monotonic()
                self._invalidated_at.clear()

    def find(self, key: Key) -> tuple[Any, float] | None:
        """Returns a copy of the key's result, and its age."""
        with self._lock:
            entry = next(filter(None, map(self._entries.get, self._readable(key))), None)
            if entry is None or (age := monotonic() - entry.stored_at) > self._limits.age:
                return None
            self._entries.move_to_end(entry.key)
            must_warn = entry.key != key and not self._has_warned
            self._has_warned |= must_warn
        if must_warn:
            logging.getLogger("breakerd").warning(
                "a function that is decorated for each call got the cached result of an earlier decoration; "
                'pass cache="name" to policy_fallback, and include any tenant in the key'
            )
        try:
            return _Unpickler(*entry.frozen).load() if isinstance(entry.frozen, tuple) else entry.frozen, age
        except Exception as error:
            mistakes.warn("result for cached_response", error, "it cannot be restored")
            return None

    def _readable(self, key: Key) -> list[Key]:
        """Returns the keys whose results a call may get, in order of preference."""
        others = self._first_results.get(key.subject, ()) if key.may_inherit else ()
        return [key, *(other for other in others if other.owner and other.owner.was_temporary())]

    def _remove(self, *keys: Key) -> None:
        for key in keys:
            if entry := self._entries.pop(key, None):
                self._size -= entry.size
                if others := [other for other in self._first_results.pop(key.subject, ()) if other.owner is not key.owner]:
                    self._first_results[key.subject] = others

    def _evict(self) -> None:
        while len(self._entries) > self._limits.entries or self._size > self._limits.size:
            self._remove(next(iter(self._entries)))


def _freeze(value: object) -> tuple[bytes, list[object]]:
    file = io.BytesIO()
    pickler = _Pickler(file)
    pickler.dump(value)
    return file.getvalue(), pickler.definitions


class _Pickler(pickle.Pickler):
    """Keeps classes and functions by reference, because local ones have no importable name."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, pickle.HIGHEST_PROTOCOL)
        self.definitions: list[object] = []

    def persistent_id(self, value: object) -> int | None:
        if not isinstance(value, (type, FunctionType)) or "<" not in value.__qualname__:
            return None
        self.definitions.append(value)
        return len(self.definitions) - 1

    def reducer_override(self, value: object) -> Any:
        kind, fields = type(value), getattr(value, "__dict__", {})
        # Pickling would read the streamed body of requests, and drop that of httpx.
        is_unread = ("_content_consumed" in fields or "is_stream_consumed" in fields) and fields.get("_content", False) is False
        if is_unread or issubclass(kind, Proxy) or hasattr(kind, "__next__") or hasattr(kind, "__anext__"):
            raise TypeError(f"this {kind.__name__} can be read only once")
        return NotImplemented


class _Unpickler(pickle.Unpickler):
    def __init__(self, pickled: bytes, definitions: list[object]) -> None:
        super().__init__(io.BytesIO(pickled))
        self._definitions = definitions

    def persistent_load(self, index: int) -> object:
        return self._definitions[index]


INVALIDATIONS_MAX = 1_024
# The most keys in `Cache._first_results` for one subject. It is small because each call scans the whole list.
FIRST_RESULTS_MAX = 64
