"""A client's use of worker pools: its reports to the agent, and the limits that it gets in reply."""

import math
import weakref
from collections import OrderedDict
from time import monotonic

from ..base.names import SERVICES_MAX
from ..base.wire import ENDED_NOTE, ENFORCE, OFF, POOL_MARKER, pack
from ..permit import covers
from .connections import Connections
from .local_calls import LocalCalls
from .pool import Account, ServiceUse, lock
from .sizes import Size


class Accounts:
    """The accounts and limits of the most recently used services."""

    def __init__(self, workers: int | None, *, has_local_breaker: bool) -> None:
        self.workers = workers  # The explicit size.
        self._is_enforced = workers is not None or has_local_breaker
        self._limits: dict[str, tuple[int, int]] = {}
        self._connections: dict[str, Connections] = {}  # The services' own pools.
        self.reset()

    def reset(self) -> None:
        """Forgets the calls. A forked child keeps the limits and sizes."""
        self._connections = {service: Connections(pool.rule.size) for service, pool in self._connections.items()}
        self.local_calls = LocalCalls()
        self._by_path: OrderedDict[str, dict[int, Account]] = OrderedDict()  # Then by the source of the size.
        self._services: weakref.WeakValueDictionary[tuple[str, int], ServiceUse] = weakref.WeakValueDictionary()
        self._ended: set[int] = set()  # The requests whose calls have outlasted them, until the agent is told.
        self.active: dict[Account, bool] = {}  # Those that are reported, and whether each was used in this interval.
        self._urgent: set[Account] = set()
        self._due_at = 0.0
        self._orphaned: set[Account] = set()  # Those that had calls in flight when a connection began or ended.

    def connected(self) -> None:
        """Notes a new connection, which needs all reports."""
        self.orphan_calls()
        self._due_at = 0.0

    def set_service_pool(self, path: str, size: int) -> None:
        """Sets the size of the own pool of a name's service."""
        service = path.partition("/")[0]
        with lock[0]:
            if service in self._connections:
                self._connections[service].rule.size = size
                return
            if len(self._connections) >= SERVICES_MAX:
                raise ValueError(f"at most {SERVICES_MAX} services can have a pool")
            pool = self._connections[service] = Connections(size)
            for account in [account for accounts in self._by_path.values() for account in accounts.values()]:
                if covers(service, account.path):
                    account.reclaim()
                    account.connections = pool.share(account.path)

    def orphan_calls(self) -> None:
        """Notes that the agent does not count the calls in flight."""
        self._orphaned = {account for account in tuple(self.active) if account.sent}

    def has_orphans(self, account: Account) -> bool:
        """Returns whether calls from before the present connection may be in flight."""
        if account.sent == len(account.idle):
            self._orphaned.discard(account)
        return account in self._orphaned

    def limits(self, path: str) -> tuple[int, int]:
        """Returns a service's mode and `max_concurrent`."""
        if known := self._limits.get(path):
            return known
        is_wanted = self._is_enforced or path.partition("/")[0] in self._connections
        return (ENFORCE if is_wanted else OFF, 0)

    def set_limits(self, path: str, mode: int, max_concurrent: int, learned: tuple[int, ...] = (0, 0, 0)) -> None:
        """Takes the agent's reply to a report."""
        with lock[0]:
            if path in self._by_path:
                self._limits[path] = (mode, max_concurrent)
                for account in tuple(self._by_path[path].values()):
                    account.service.learned_by_agent = learned
                    account.reserve.adopt(*learned)
                    account.pool.hand_over()

    def note_ended(self, request: int) -> None:
        """Has the agent told that the calls of a request hold no worker any more."""
        with lock[0]:
            if len(self._ended) < ENDED_MAX:
                self._ended.add(request)

    def account(self, path: str, size: Size) -> Account:
        """Returns a service's account in a pool. This needs `lock`."""
        accounts = self._by_path.setdefault(path, {})
        self._by_path.move_to_end(path)
        account = accounts.get(size.source)
        if account is None or account.pool.size != size:
            if account is not None:
                self._close(account)
            key = (path.partition("/")[0], size.source)
            service = self._services.get(key)
            if service is None or service.pool.size != size:
                service = self._services[key] = ServiceUse(size, service.reserve if service else None)
            account = accounts[size.source] = Account(path, service)
            if pool := self._connections.get(key[0]):
                account.connections = pool.share(path)
        if len(self._by_path) > SERVICES_MAX:
            path, accounts = self._by_path.popitem(last=False)
            self._limits.pop(path, None)
            for evicted in accounts.values():
                self._close(evicted)
        return account

    def reached_limit(self, path: str, *, is_instance: bool) -> int:
        """Returns the `max_concurrent` that the calls in flight have reached, or 0. This needs `lock`.

        An instance that no agent has described shares the limit of its service.
        """
        limited = path.rpartition("/")[0] if is_instance and path not in self._limits else path
        _, most = self.limits(limited)
        if not most:
            return 0
        paths = [path] if limited == path else [other for other in self._by_path if covers(limited, other)]
        return most if sum(map(self.in_flight, paths)) >= most else 0

    def in_flight(self, path: str) -> int:
        """Returns the number of a service's allowed calls in all pools. This needs `lock`."""
        return sum(account.sent - len(account.idle) for account in self._by_path.get(path, {}).values())

    def note_use(self, account: Account, *, is_urgent: bool = False) -> bool:
        """Has an account reported. Returns whether that is due in the next round. This needs `lock`."""
        is_urgent |= account not in self.active
        self.active[account] = True
        if is_urgent:
            self._urgent.add(account)
        return is_urgent

    def has_urgent_reports(self) -> bool:
        """Returns whether an account is new or has begun to reject calls. Calls may then wait for the agent's reply."""
        return bool(self._urgent)

    def due_at(self) -> float:
        """Returns when `reports` may next have any, unless an account is used meanwhile."""
        return min(self._due_at if self.active else math.inf, self.local_calls.due_at())

    def reports(self, *, is_urgent: bool) -> list[bytes]:
        """Returns the encoded reports that are due. `is_urgent` says that the agent is about to decide a call."""
        now = monotonic()
        with lock[0]:
            self._urgent |= self.local_calls.recount(is_urgent=is_urgent)
            if not (self._urgent or self._ended) and now < self._due_at:
                return []
            due, self._urgent = self._urgent, set()
            if now >= self._due_at:
                self._due_at = now + REPORT_INTERVAL
                due.update(self.active)
                for account in due:
                    account.reclaim()
                self.active = {
                    account: False for account, is_used in self.active.items() if is_used or account.held or account.sent
                }
            notes, self._ended = [ENDED_NOTE + pack("n", request) for request in self._ended], set()
            # A reply does not name its pool, and each adopts only the first.
            in_order = sorted(due, key=lambda account: -account.pool.size.source)
            return notes + list(map(self._encode, in_order))

    def _encode(self, account: Account) -> bytes:
        report = _report(account, self._held(account)) + _details(account)
        if account.connections:
            report += pack("nn", 1, account.connections.pool.rule.size)
        return report

    def _held(self, account: Account) -> int:
        if account.pool.size.group:
            return self.local_calls.held[account]
        account.pool.join_scopes()
        is_of_connections = account.connections and account.connections.name.waits_since is not None
        return (account.held if is_of_connections else account.holding_requests) - len(account.idle)

    def _close(self, account: Account) -> None:
        account.reclaim()
        self.active.pop(account, None)
        self._urgent.discard(account)


def _report(account: Account, held: int) -> bytes:
    counts = (held, account.rejected, account.would_reject)
    account.rejected = account.would_reject = 0
    return POOL_MARKER + pack("tnnnnnnn", account.path, *account.pool.size[:4], *(min(count, COUNT_MAX) for count in counts))


def _details(account: Account) -> bytes:
    """Only the agent sees all of a shared pool, so the next one gets its figures back."""
    size = account.pool.size
    return pack("nnnnn", 1, *(account.service.learned_by_agent if size.group else account.reserve.learned()), size.kind)


ENDED_MAX = 10_000
REPORT_INTERVAL = 1.0  # Seconds.
COUNT_MAX = 2**32 - 1
