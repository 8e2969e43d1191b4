"""One connection's exchange on instances: it reports their calls, and receives their weights."""

import math
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterator
from time import monotonic
from typing import NamedTuple

from ..base.wire import BATCH_MAX, CHOICE, decode_weights, pack
from ..call.page import ALL_PPM, taken
from ..outcome.outcomes import FAILURES
from ..outcome.results import CANCELLED
from ..permit import Call


class Standing(NamedTuple):
    """How an instance is treated."""

    weight: float = 1.0  # Zero if its own breaker rejects all calls.
    is_failing: bool = False  # Whether an ordered list leaves it.
    is_guarded: bool = False  # Whether its calls are guarded under its own name.
    is_out: bool = False  # Whether a balancer that makes tests calls it only for those.


class Weights(NamedTuple):
    """The standings of a service's instances. Those that are not listed are healthy."""

    standings: dict[str, Standing]
    guards_all: bool = False
    slow_after: float = 0.0  # Seconds until a call is overdue. Zero means never.
    spread: float = 0.0  # The share of calls that ignore all weights but zero.
    is_local: bool = False  # Whether the process must judge the instances itself.
    to_test: frozenset[str] = frozenset()  # The instances that the agent asks this process to test.


class Subscription:
    """Follows the weights of one service."""

    def __init__(self, path: str, feed: WeightFeed) -> None:
        self._path, self._feed = path, feed
        self.weights: Weights | None = None
        self.is_awaited = True
        self.renewed_at = monotonic()
        self.on_time: dict[object, tuple[float, str]] = {}  # The start and the instance of calls in flight, oldest first.
        self._is_watched = False  # Whether the feed will look for its overdue calls.
        self._stated = self._longest = 0

    def offer(self, instances: int) -> None:
        """Notes the length of a list, and renews the subscription when that is due."""
        self._longest = max(self._longest, instances)
        if instances > self._stated or monotonic() - self.renewed_at >= RENEW_AFTER:
            self._stated, self._longest, self.renewed_at = max(self._longest, instances), 0, monotonic()
            self._feed.offers[self._path] = self._stated

    def time_call(self, key: object, instance: str) -> None:
        """Notes that a call begins to wait for an instance."""
        self.on_time[key] = (monotonic(), instance)
        if not self._is_watched:
            self._watch()
            self._feed.wake_within(min(max(self._slow_after(), FIRST_REVIEW_MIN), REVIEW_MAX))

    def report(self, instance: str, call: Call | None, *, was_overdue: bool = False) -> None:
        """Queues the end of a call, or with None that it has become overdue."""
        unsent = self._feed.unsent
        if len(unsent) < UNSENT_MAX:
            unsent.append((self._path, instance, was_overdue, call))
        if call is not None:
            self._feed.wake_within(REVIEW_MIN if was_overdue or call[0] in FAILURES else REVIEW_MAX)

    def report_overdue(self, now: float) -> float:
        """Reports each overdue call once, and returns when to do so again."""
        # The flag is cleared first, so a concurrent call either finds that or is found.
        self._is_watched, slow_after = False, self._slow_after()
        for key, (began, instance) in self.on_time.copy().items():
            if now - began < slow_after:
                self._watch()
                return min(began + slow_after, now + REVIEW_MAX)
            if self.on_time.pop(key, None):
                self.report(instance, None)
        return math.inf

    def _watch(self) -> None:
        self._is_watched = True
        self._feed.watched.append(self)

    def _slow_after(self) -> float:
        return (self.weights and self.weights.slow_after) or math.inf


class WeightFeed:
    """The subscriptions of a connection. All methods but `current` need the connection's lock."""

    def __init__(self, wake_within: Callable[[float], None]) -> None:
        self.wake_within = wake_within  # Has `frames` called within some seconds.
        self.subscriptions: OrderedDict[str, Subscription] = OrderedDict()  # The least recently renewed first.
        self.watched: list[Subscription] = []  # Those that may have calls in flight.
        self.offers: dict[str, int] = {}
        self.unsent: list[tuple[str, str, bool, Call | None]] = []
        self._arriving: dict[str, Standing] = {}
        self._reviewed_at, self._overdue_at = 0.0, math.inf
        self._still_watched = 0  # After the last search.

    def due_at(self) -> float:
        """Returns when to look for overdue calls."""
        if not self.watched:
            return math.inf
        pause = FIRST_REVIEW_MIN if len(self.watched) > self._still_watched else REVIEW_MAX
        return max(min(self._overdue_at, self._reviewed_at + pause), self._reviewed_at + REVIEW_MIN)

    def current(self, path: str) -> Subscription | None:
        """Returns a service's subscription, unless the agent may soon end it."""
        found = self.subscriptions.get(path)
        return found if found and monotonic() - found.renewed_at < VALID_FOR else None

    def subscribe(self, path: str, instances: int) -> None:
        """Starts a new subscription."""
        if path not in self.subscriptions and len(self.subscriptions) >= BALANCED_MAX:
            del self.subscriptions[next(iter(self.subscriptions))]
        self.subscriptions[path] = Subscription(path, self)
        self.subscriptions[path].offer(instances)

    def receive(self, frame: bytes) -> None:
        """Takes weights from the agent."""
        path, guards_all, slow_after_us, spread_ppm, instances, has_more = decode_weights(frame)
        for name, weight_ppm, is_failing, is_guarded in instances:
            self._arriving[name] = Standing(weight_ppm / ALL_PPM, bool(is_failing), bool(is_guarded))
        if len(self._arriving) > STANDINGS_MAX:
            raise ValueError(f"more than {STANDINGS_MAX} weights for one service")
        if not has_more:
            standings, self._arriving = self._arriving, {}
            if subscription := self.subscriptions.get(path):
                to_test = frozenset(name.removesuffix(TEST_SUFFIX) for name in standings if name.endswith(TEST_SUFFIX))
                for name in [name.removesuffix(OUT_SUFFIX) for name in standings if name.endswith(OUT_SUFFIX)]:
                    standings[name] = standings.get(name, HEALTHY)._replace(is_out=True)
                weights = Weights(standings, bool(guards_all), slow_after_us / 1e6, spread_ppm / ALL_PPM, to_test=to_test)
                subscription.weights = weights
                subscription.is_awaited = False

    def frames(self, fields_of: Callable[[Call], tuple[object, ...]]) -> Iterator[bytes]:
        """Yields what is unsent. An instance's equal answers of similar durations are merged, and get the longest."""
        self._review()
        while self.offers:
            path, instances = self.offers.popitem()
            if path in self.subscriptions:
                self.subscriptions.move_to_end(path)
            yield CHOICE + pack("tnn", path, instances, 0)
        durations: defaultdict[tuple[str, str, bool, Call | None, int, int], list[int]] = defaultdict(list)
        failures = 0
        for path, instance, was_overdue, call in taken(self.unsent):
            # Nothing is merged across a failure or a lost attempt, because their order matters.
            failures += call is not None and (call[0] in FAILURES or call[0] == CANCELLED)
            untimed = call and (call[0], None, *call[2:])
            took = (call and call[1]) or 0
            step = int(math.log(1 + took / SIMILAR_US, SIMILAR_FACTOR))
            durations[path, instance, was_overdue, untimed, failures, step].append(took)
        entries: defaultdict[str, list[bytes]] = defaultdict(list)
        for (path, instance, was_overdue, call, _, _), took_us in durations.items():
            end = pack("nNTn", *fields_of((call[0], max(took_us) or None, *call[2:]))) if call else b""
            entries[path].append(pack("tnnn", instance, len(took_us), was_overdue, bool(end)) + end)
        for path, packed in entries.items():
            for at in range(0, len(packed), BATCH_MAX):
                batch = packed[at : at + BATCH_MAX]
                yield CHOICE + pack("tnn", path, 0, len(batch)) + b"".join(batch)

    def _review(self) -> None:
        now = monotonic()
        if now - self._reviewed_at < REVIEW_MIN:
            return
        self._reviewed_at = now
        due = [each.report_overdue(now) for each in dict.fromkeys(taken(self.watched))]
        self._overdue_at, self._still_watched = min(due, default=math.inf), len(due) - due.count(math.inf)
        while self.subscriptions and now - next(iter(self.subscriptions.values())).renewed_at > PUSHED_FOR:
            self.subscriptions.popitem(last=False)


HEALTHY = Standing()
TEST_SUFFIX, OUT_SUFFIX = "\x1ftest", "\x1fout"  # Of entries that ask for a test of an instance, or mark it as out.
RENEW_AFTER, VALID_FOR, PUSHED_FOR = 5.0, 50.0, 60.0  # Seconds since a subscription was last renewed.
REVIEW_MIN, REVIEW_MAX = 0.01, 0.1  # Seconds between searches for overdue calls, while there are calls.
FIRST_REVIEW_MIN = 0.04  # Seconds from a call to the first search. A shorter time would wake the thread for most calls.
SIMILAR_US, SIMILAR_FACTOR = 4_000, 1.25  # Merged durations differ by at most a millisecond and a quarter of the shorter one.
BALANCED_MAX = 4_096  # Services with instances.
UNSENT_MAX, STANDINGS_MAX = 16_384, 200_000
