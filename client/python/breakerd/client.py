"""Finds the host's agent, connects to it, and lets calls go ahead while it is unavailable."""

import atexit
import functools
import logging
import os
import random
import sys
import threading
import time
import weakref
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from time import monotonic, monotonic_ns

from .balance.upstreams import Upstreams
from .base import forks, loops, mistakes, system
from .base.names import SERVICES_MAX, checked, is_well_formed
from .base.wire import (
    BUSY,
    DELAYED,
    FAILED,
    FALLBACK,
    GRANTED,
    INVALID_NAME,
    LISTED_SUFFIX,
    REJECTED,
    RULE,
    UNKNOWN_SERVICE,
    AgentFullError,
    AgentTooOldError,
    Answer,
    NamespaceError,
    RefusedNameError,
    hello_in,
    pack,
)
from .call import honouring
from .call.admission import Undecided
from .call.attempt import Attempt
from .call.attempt_scope import is_inside_attempt
from .call.page import SHARE, TRACKING, Slot, Tally, purpose_of
from .call.stalls import Histories
from .call.strikes import Strikes
from .choose.choice import Choice
from .choose.instances import Instances
from .choose.weights import BALANCED_MAX, Subscription, Weights
from .events import Events, Listener
from .fallback import Rule
from .link.backlog import Backlog
from .link.session import DEADLINE_MAX, GRACE, PATIENCE, TROUBLE, Session
from .link.states import States
from .local import LocalBreaker, LocalBreakers
from .outcome.results import SUCCESS
from .permit import Call, Permit
from .pool import servers, sizes
from .pool.accounts import Accounts
from .pool.progress import acquiring
from .pool.slots import Ticket
from .rejected import EVIDENCE, STATES, Rejected
from .repeat.earned import Earnings
from .repeat.lateness import Lateness
from .repeat.repeatable_choice import RepeatableChoice
from .retries import Budgets
from .service import Function, Service
from .wait.queues import Queues
from .wait.waiting import WaitingService, checked_wait


@dataclass
class Counters:
    """A client's counters. Calls that are decided from the agent's page of shared memory are counted up to 100 ms late."""

    granted: int = 0  # Calls allowed by the agent, directly or through its page.
    rejected: int = 0  # Calls rejected by the agent, its page, a local breaker or the reserve of a pool.
    by_page: int = 0  # The allowed and rejected calls that were decided from the page, without a request to the agent.
    unguarded: int = 0  # Calls allowed without a decision from the agent, for any reason.
    late: int = 0  # Calls for which the agent did not answer in time.
    reports_lost: int = 0  # Calls whose outcome was not sent.
    reports_failed: int = 0  # Calls whose report the agent refused or did not acknowledge.
    connects: int = 0  # Attempts to connect.
    connections: int = 0  # Attempts to connect that the agent accepted.


class Client:
    """A client of this host's agent. It connects on first use, so creating one needs no agent.

    `path` is the agent's socket. It defaults to `BREAKERD_SOCKET`, and without either the standard paths are tried. A wrong
    path raises no exception: calls are allowed, and `counters.unguarded` grows. `deadline` limits each request to the agent,
    in seconds, up to 3,600. A call that the agent might reject waits longer: until the agent has been silent for another 250
    ms.

    `service_name` is the name that callers use for this process, so that agents can name the service where an outage began;
    it defaults to `OTEL_SERVICE_NAME`.

    `namespace` separates this client's services from those of the same name elsewhere. It defaults to `BREAKERD_NAMESPACE`,
    and an empty string means no namespace. If the namespace is invalid, the client logs the reason and allows all calls.

    `local_breaker` enables the in-process breaker, which decides calls while no agent answers. Pass True for the default
    settings, or a `LocalBreaker`.

    `workers` is the number of requests that the program serves at once, such as its number of threads. The parallel calls of
    one `breakerd.request()` count as one worker. State the size of a connection pool with the option `pool` of `service`
    instead. `workers` defaults to `BREAKERD_WORKERS`, or else to the server's processes times their threads. If the server
    scales automatically, its maximum size is used. The detected size follows gunicorn's `TTIN` and `TTOU` signals, but not
    `pool_grow` in Celery's prefork pool.

    If several processes share the workers, each call asks the agent for a permit, unless the service is answering in time and
    the calling process uses under half of its own workers. In an event loop, only `async def` guards, `acquire_async` and the
    asynchronous adapters can wait for a worker. Any other call there that would have to wait is allowed if the number of
    workers is known, and rejected otherwise.

    `wait` is how many seconds a call may wait for its permit instead of being rejected, whether by the breaker or by a limit
    such as `max_concurrent` or `rate_limit`. It may be `math.inf`. Waiting calls proceed in order of arrival. A call gets the
    usual rejection or fallback when its wait expires, or at once if 100,000 calls are already waiting. A call's latency and
    the policy's timeout start after the wait. A cancellation, an interrupt or Celery's soft time limit ends the wait, and no
    outcome is reported. `close` rejects the calls that are using their `wait`. An enclosing guard of another service counts
    the wait as latency. A wait of up to 3 s lasts through a pause of the service, but ends at once in a longer hang.

    Threads, monkey-patched greenlets, and the tasks of asyncio and Trio can wait. A task needs a guard of an `async def`,
    `acquire_async` or an asynchronous adapter (httpx, aiohttp or `grpc.aio`): a synchronous call in an event loop does not
    wait, and that is logged once. An async generator waits, or is rejected, when it is first read. With `policy_fallback`, it
    is treated as a synchronous call.

    An inner guard does not wait if the outer guard's permit covers its call (see `Service`). Before any other inner guard
    waits, the enclosing guards of the same service release their permits, but keep their slots of `max_concurrent` for the
    inner call. The policy's timeout of an async guard keeps running while a guard inside it waits.

    Failures are reported at once, and successes by a background thread. So a process that is killed or calls `os._exit`
    loses the successes of up to 100 ms, but no failures.

    Create one client for the process. Once nothing refers to a client, not even a service or a call in flight, it sends its
    pending reports and disconnects.

    A client keeps working after a fork, with its listeners and caches. In two kinds of process, the library starts no
    background thread, so each call asks the agent: uWSGI's master, and a child that C code has forked without
    `PyOS_AfterFork_Child` after the library started a thread. In such a child, a stream that is a probe holds its permit until
    it ends.

    Except under uWSGI, C code that forks must call `PyOS_AfterFork_Child`, or the child can hang. Without an agent, forked
    processes cannot see each other's calls, so each protects only its own threads.
    """

    _raises_mistakes = False  # A test double raises the error of an adapter's `key`.

    def __init__(
        self,
        path: str | os.PathLike[str] | None = None,
        deadline: float = 0.005,
        service_name: str | None = None,
        *,
        namespace: str | None = None,
        local_breaker: LocalBreaker | bool = False,
        workers: int | None = None,
        wait: float | None = None,
    ) -> None:
        if not 0 < deadline <= DEADLINE_MAX:
            raise ValueError(f"the deadline must be above 0 and at most {DEADLINE_MAX} seconds, not {deadline}")
        if not isinstance(local_breaker, LocalBreaker | bool):
            raise TypeError(f"local_breaker must be a bool or a LocalBreaker, not {local_breaker!r}")
        self._default_wait = 0 if wait is None else checked_wait(wait)
        self._local_settings = LocalBreaker() if local_breaker is True else local_breaker or None
        self._accounts = Accounts(sizes.explicit(workers), has_local_breaker=bool(local_breaker))
        servers.watch_celery()
        named = os.environ.get("BREAKERD_SOCKET") if path is None else os.fspath(path)
        self._places = [(named, False)] if named else system.default_places()
        self._is_named = bool(named)
        self._deadline = deadline
        self._namespace = os.environ.get("BREAKERD_NAMESPACE", "") if namespace is None else namespace
        self._service_name = service_name or os.environ.get("OTEL_SERVICE_NAME")
        if self._service_name and not is_well_formed(self._service_name):
            mistakes.warn("name of this service", self._service_name, "its calls are reported without it")
            self._service_name = None
        self._services: weakref.WeakValueDictionary[str, Service] = weakref.WeakValueDictionary()
        self._handles: weakref.WeakValueDictionary[tuple[str, float], Service] = weakref.WeakValueDictionary()
        self._served_names: list[str] = []
        self._warnings: dict[str, object] = {}
        self._hanging_streams: dict[str, int] = {}
        self._prompt_streams: dict[tuple[str, object], int] = {}
        self._rules: dict[str, Rule] = {}
        self._events = Events(self)
        self._begin()
        _clients.add(self)

    def __del__(self) -> None:
        # The constructor may have raised an error.
        if session := getattr(self, "_session", None):
            session.outlive_client()

    def __deepcopy__(self, _memo: object) -> Client:
        return self

    def __reduce__(self) -> tuple[object, ...]:
        """A session of `requests` can be pickled with its adapters. The copies in a process share one client."""
        path = self._places[0][0] if self._is_named else None
        return _unpickled, (
            path,
            self._deadline,
            self._service_name,
            self._namespace,
            self._local_settings,
            self._accounts.workers,
            self._default_wait,
        )

    def _begin(self) -> None:
        """Resets the state. Also runs in a forked child, which cannot use its parent's threads or connection."""
        self._lock = threading.Lock()
        # Reentrant: a permit's finalizer may update the counters in the middle of another update.
        self._counting = threading.RLock()
        self._counters = Counters()
        self._session: Session | None = None
        self._attempts = 0
        self._not_before = self._attempted_at = 0.0
        self._unguarded_in_a_row = 0
        self._is_silent = False  # Whether the last connection ended because the agent stopped answering.
        self._is_too_old = False  # Whether the last attempt to connect found such an agent.
        self._backlog = Backlog(_weakly(self._count))
        self._slots: dict[str, Slot] = {}
        self._states: States | None = None
        self._local = LocalBreakers(self._local_settings) if self._local_settings else None
        self._budgets = Budgets()
        self._earnings = Earnings()
        self._instances: dict[str, Instances] = {}
        self._lateness: dict[str, Lateness] = {}
        self._upstreams = Upstreams()
        self._strikes = Strikes()
        self._histories = Histories()
        self._queues = Queues()
        self._accounts.reset()
        self._events.reset()
        for rule in self._rules.values():
            rule.cache.forked()

    def service(self, path: str, *, wait: float | None = None, pool: int | None = None) -> Service:
        """Returns the service with this name, such as `payments` or `payments/10.0.0.5:8080`.

        `wait` overrides the client's `wait` for the calls made through the returned handle, and 0 turns waiting off. All
        handles with the same name share their state.

        `pool` states the size of the service's own pool in this process, such as ten database connections. From then on, all
        names with the same first segment share that pool, and a slow name cannot take its last connections. Further calls to
        the slow name wait for a connection. They are rejected with the code `pool_full` only while another name in the pool is
        answering. The client's `workers` still applies.
        """
        if pool is not None:
            forks.check()
            self._accounts.set_service_pool(path, sizes.checked("pool", pool))
        service = self._services.get(path)
        if service is None:
            forks.check()
            with self._counting:
                service = self._services.setdefault(path, Service(self, path))
        wait = self._default_wait if wait is None else checked_wait(wait)
        if not wait:
            return service
        return self._handles.get((path, wait)) or self._handles.setdefault((path, wait), WaitingService(self, service, wait))

    def serves(self, name: str) -> None:
        """Tells the agent another name that callers use for this process, so that it can find where an outage began.

        This method never blocks, and is cheap enough to call for every request. Only the first 64 valid names are reported.
        A client without a service name appears as a caller under the first one.

        The agent does not know which handler made a call. So if two services of one program fail together, both get the same
        cause. A service that the program also calls, as a proxy does, gets no cause from that program.
        """
        names = self._served_names
        if name in names:
            return
        try:
            checked(name)
        except ValueError:
            mistakes.warn("name of a served service", name, "it is not reported")
            return
        forks.check()
        with self._counting:
            if name not in names and len(names) < SERVED_NAMES_MAX:
                names.append(name)
                self._wake_reporter()

    @property
    def counters(self) -> Counters:
        """A snapshot of the counters."""
        forks.check()
        with self._counting:
            return replace(self._counters)

    def listen(self, listener: Listener) -> Callable[[], None]:
        """Adds a listener for the services that this process uses, and returns the function that removes it.

        The listener receives a `CallRejected` in the caller's thread and context, and a `StateChanged` in a background thread.
        That thread polls at most every 50 ms, so it can miss a brief state. In asyncio, pass its events on with
        `loop.call_soon_threadsafe`. Learning a service's initial state causes no event. A listener may call the library, and
        its exceptions affect no call. In a forked child, a service's events begin with the child's first call to it.
        """
        forks.check()
        remove = self._events.listen(listener)
        with self._counting:
            paths = (*self._slots, *self._services)
        for path in paths:
            self._events.follow(path)
        return remove

    def flush(self, timeout: float = 1.0) -> bool:
        """Waits until the agent has counted all reported calls, so that its next decision reflects them.

        Returns False if that takes longer than `timeout` seconds, or the agent is unavailable.
        """
        if not 0 <= timeout <= DEADLINE_MAX:
            raise ValueError(f"the timeout must be between 0 and {DEADLINE_MAX} seconds, not {timeout}")
        forks.check()
        if self._backlog:
            with suppress(*TROUBLE):
                self._connected()
        session = self._session
        return not self._backlog if session is None else session.flush(timeout)

    def close(self) -> None:
        """Rejects the calls that are using their `wait`, sends pending reports and disconnects.

        Calls without a `wait` continue, even if they are still waiting for a worker. The client reconnects for those calls,
        and for later ones.
        """
        forks.check()
        self._queues.end_waits()
        self._disconnect()

    def _disconnect(self) -> None:
        """Also runs at exit, where a rejection would only make daemon threads print tracebacks."""
        forks.check()
        self._events.stop()
        with self._lock:
            session, self._session = self._session, None
            if session is not None and session.has_served:
                self._attempts, self._not_before = 0, 0.0
        if session is not None:
            session.finish()

    def ask(self, service: Service, pick: int) -> Permit:
        """Asks the agent for a permit. Raises `Rejected` or `Undecided`."""
        return self._ask(service, pick, None)

    def _ask(self, service: Service, pick: int, attempt: Attempt | None) -> Permit:
        def request(session: Session) -> Answer:
            patience = self._wait(service, session, is_attempt=bool(attempt and attempt.wait_us))
            return session.ask(service, pick, patience, attempt.wait_us if attempt else 0)

        try:
            session, (kind, *fields) = self._converse(request)
            if kind == FAILED and fields[0] == BUSY:
                raise TimeoutError(fields[1])
            if kind == FAILED and fields[0] in (INVALID_NAME, UNKNOWN_SERVICE):
                self._end_outage()
                raise RefusedNameError(fields[1])
            began = monotonic_ns()
            if kind == DELAYED:
                wait_us, (kind, *fields) = fields
                service.drilled_until = began + wait_us * 1000 + DRILLED_CALL_NS
                try:
                    if attempt and attempt.wait_us:
                        attempt.delay = wait_us / 1e6
                    elif not _has_waited(wait_us / 1e6):
                        began -= wait_us * 1000
                except BaseException:
                    session.give_back((kind, *fields))
                    raise
            if kind == REJECTED:
                path, state, code, reason, evidence, retry_ms, _, _ = fields
                rejected = Rejected(path, STATES[state], reason, EVIDENCE[evidence], retry_ms and retry_ms / 1e3, code=code)
                rejected.is_drill = code == "drill"
            elif kind != GRANTED:
                raise ValueError(f"unexpected response to an acquire request: {fields}")
        except TROUBLE as trouble:
            raise Undecided(trouble, pick) from None
        self._end_outage()
        if kind == REJECTED and code == "pool_wait":
            if not attempt:
                raise Undecided(TimeoutError(reason), pick, rejected.retry_after or PAUSE_MIN)
            rejected.code, rejected._would_wait = "pool_full", True
        if kind == REJECTED:
            if not attempt:
                self._count(rejected=1)
            else:
                attempt.refuser = "agent"
            if self._local and not rejected.is_drill:
                self._local.note_agent_state(service.path, rejected.state)
            raise rejected
        self._count(granted=1)
        permit, _, _, timeout_us, _, retry = fields
        service.call_timeout = timeout_us and timeout_us / 1e6
        # A grant without a permit id needs no report.
        tell = (lambda _: None) if permit is None else functools.partial(_report, session, service, permit)
        is_tracked = permit is not None
        is_recovering = is_tracked and (retry != 0 or service.is_recovering())
        if self._local and not is_recovering:
            self._local.note_agent_state(service.path, "closed")
        grant = Permit(
            tell, began, retry == 0, service.call_timeout, target=service, is_tracked=is_tracked, is_recovering=is_recovering
        )
        grant._ticket = Ticket(session, permit) if is_tracked else None
        return grant

    def resume(self, service: Service) -> Tally | None:
        """Lets the page decide the calls of an idle service again. Returns None if the service has no slot on the page."""
        session = self._session
        return None if session is None else session.resume(service)

    def ask_why(self, service: Service, tally: Tally, take: Callable[[Answer], None]) -> None:
        """Asks the agent why it rejects a service's calls, waiting at most for the deadline."""
        with suppress(*TROUBLE):
            tally.session.ask_why(service.path, self._deadline, take)

    def _report_fallback(self, path: str, kind: int, answered: bool) -> None:
        """Reports a fallback to the agent, if connected."""
        session = self._session
        if session is not None:
            session.fell_back(path, kind, answered)

    def _rule(self, path: str, *, is_awaited: bool) -> Rule:
        """Returns the policy's fallback. It is requested again from time to time, because the agent announces no reload."""
        with self._counting:
            rule = self._rules[path] = self._rules.pop(path) if path in self._rules else Rule()
            if len(self._rules) > SERVICES_MAX:
                del self._rules[next(iter(self._rules))]

        def take(answer: Answer) -> None:
            if answer[0] == RULE:
                rule.update(*answer[1])

        def take_listed(answer: Answer) -> None:
            rule.listed = answer[1][1] if answer[0] == RULE else []

        def ask(session: Session) -> None:
            session.request(pack("nt", FALLBACK, path), self._patience(session, is_awaited), take)
            if rule.current and rule.current[0] == "cached_response":
                session.request(pack("nt", FALLBACK, path + LISTED_SUFFIX), self._patience(session, is_awaited), take_listed)

        if rule.current is None or monotonic() - rule.asked_at > RULE_INTERVAL:
            rule.asked_at = monotonic()
            is_awaited |= rule.current is None
            with suppress(*TROUBLE):
                self._converse(ask)
        return rule

    def _choice(self, service: Service, instances: Collection[str], *, is_ordered: bool, is_repeatable: bool) -> Function:
        """Returns the function that makes one call to a chosen instance."""
        forks.check()
        kind = RepeatableChoice if is_repeatable and not is_inside_attempt() else Choice
        return kind(self, service, instances, is_ordered=is_ordered).run

    def _lateness_of(self, path: str) -> Lateness:
        with self._counting:
            lateness = self._lateness[path] = self._lateness.pop(path) if path in self._lateness else Lateness()
            if len(self._lateness) > SERVICES_MAX:
                del self._lateness[next(iter(self._lateness))]
            return lateness

    def _report_second_attempt(self, path: str, *, is_late: bool, has_saved: bool) -> None:
        if session := self._session:
            session.report_second_attempt(path, is_late=is_late, has_saved=has_saved)

    def _report_lookup(self, path: str, name: str, addresses: tuple[str, ...]) -> None:
        if session := self._session:
            session.report_lookup(path, name, addresses)

    def _report_test(self, path: str, instance: str) -> None:
        if session := self._session:
            session.report_test(path, instance)

    def _instances_of(self, path: str) -> Instances:
        instances = self._instances.get(path)
        if instances is None:
            with self._counting:
                instances = self._instances.setdefault(path, Instances())
                if len(self._instances) > BALANCED_MAX:
                    del self._instances[next(iter(self._instances))]
        instances.forget_idle()
        return instances

    def _weights(self, path: str, offered: int) -> tuple[Weights, Subscription | None]:
        """Returns the weights of a service's instances, and where to report their calls.

        Without weights, an agent or the local breakers decide each instance under its own name.
        """
        subscription = session.subscription(path, offered) if (session := self._session) else None
        if subscription and subscription.weights:
            return subscription.weights, subscription
        subscription, has_breakers = None, True
        try:
            _, subscription = self._converse(
                lambda session: session.follow_weights(path, offered, self._patience(session, True))
            )
        except TROUBLE as trouble:
            has_breakers = self._local is not None or (isinstance(trouble, TimeoutError) and not self._is_silent)
            # The call itself will only learn that the next attempt to connect is not due.
            self._warn_of_outage(trouble)
        weights = subscription.weights if subscription else None
        return weights or Weights({}, guards_all=has_breakers, is_local=True), subscription

    def _known_state(self, path: str) -> tuple[str, bool]:
        """Returns the state, and whether calls may be retried. Never waits."""
        if known := self._states and self._states.known(path):
            if self._local:
                self._local.note_agent_state(path, known[0])
            return known
        state = self._local.state(path) if self._local and self._local.is_deciding else "unknown"
        return state, state in ("closed", "unknown")

    def _refresh_state(self, path: str, *, is_awaited: bool) -> None:
        """Asks the agent for a state, unless its page shows it."""

        def refresh(session: Session) -> None:
            states = self._states
            if states and not states.is_current(path, is_awaited=is_awaited):
                states.ask(path, self._patience(session, is_awaited))

        forks.check()
        try:
            self._converse(refresh)
        except TROUBLE as trouble:
            session = self._session
            is_frozen = self._is_silent and not (session and session.has_served)
            if self._local and (is_awaited or is_frozen or not isinstance(trouble, TimeoutError)):
                self._local.is_deciding = True

    def _own_rejection(self, path: str, code: str, reason: str, *, is_counted: bool) -> Rejected:
        """Builds a rejection by a limit of this process."""
        self._count(rejected=is_counted)
        # This also reconnects, so that a new agent can lift the limit.
        self._refresh_state(path, is_awaited=False)
        state, _ = self._known_state(path)
        return Rejected(path, "closed" if state == "unknown" else state, reason, "own", None, code=code)

    def _without_wait(self, path: str, *, is_allowed: bool) -> Permit:
        """Decides a call that the agent has told to wait, if it cannot."""
        service = Client.service(self, path, wait=0)
        if is_allowed:
            self._count(granted=1)
            return Permit(
                functools.partial(self._report_later, path),
                monotonic_ns(),
                may_retry=False,
                call_timeout=service.call_timeout,
                target=service,
            )
        if tally := service.placed:
            tally.count_refusal()
        self._count(rejected=tally is None)
        raise Rejected(
            path, "closed", "calls are overdue, and this one cannot wait for them", "own", None, code="calls_overdue"
        )

    def _wake_reporter(self, *, is_urgent: bool = True) -> None:
        if session := self._session:
            session.wake() if is_urgent else session.wake_soon()

    def _warn_once(self, message: str, *args: object) -> None:
        if self._warnings.setdefault(message, claim := object()) is claim:
            _log.warning(message, *args)

    def _is_used(self, path: str) -> bool:
        return path in self._services

    def _continues_request(self, path: str) -> bool:
        """Returns whether only the agent may reject the call that is getting its permit."""
        call, session = acquiring.get(), self._session
        return bool(call and session and session.is_connected and call.progress(path))

    def _expect_retries(self, path: str) -> None:
        forks.check()
        with self._counting:
            self._earnings.of(path)

    def _earn_retry(self, path: str) -> None:
        # A forked child inherits the plug-in, but not its state.
        self._expect_retries(path)
        with self._counting:
            self._budgets.earn(path)

    def _record_outcomes(self, outcomes: list[tuple[str, Call, int]]) -> None:
        if self._earnings:
            with self._counting:
                for path, call, repeat in outcomes:
                    self._earnings.record(path, call[0], call[1], repeat)

    def _record_retry(self, path: str, has_succeeded: bool) -> None:
        with self._counting:
            self._earnings.of(path).record_retry(has_succeeded)

    def _is_quick(self, path: str, seconds: float) -> bool:
        with self._counting:
            return self._earnings.of(path).is_quick(seconds)

    def _spend_retry(self, path: str, is_quick: bool) -> bool:
        self._refresh_state(path, is_awaited=True)
        return self._take_retry(path, is_quick) is not None

    def _take_retry(self, path: str, is_quick: bool) -> Callable[[], None] | None:
        """Spends a retry if the known state and a budget allow it, and returns the function that refunds it."""

        def refund() -> None:
            with self._counting:
                self._budgets.refund(path) if is_general else self._earnings.of(path).refund()

        state, may_retry = self._known_state(path)
        has_agent = bool(self._states and self._states.known(path))
        with self._counting:
            is_general = may_retry and self._budgets.spend(path)
            if is_general or (is_quick and has_agent and state == "closed" and self._earnings.of(path).spend(may_retry)):
                return refund
        return None

    def _converse[T](self, request: Callable[[Session], T]) -> tuple[Session, T]:
        """Makes a request, and repeats it on a new connection if the old one has ended."""
        session = self._connected()
        try:
            return session, request(session)
        except ConnectionError as error:
            if isinstance(error, AgentFullError | AgentTooOldError | NamespaceError):
                raise
            # If the agent exits while the connection is idle, only the next request notices.
            session = self._connected()
            return session, request(session)

    def _patience(self, session: Session, is_awaited: bool) -> float:
        """Returns for how long the agent may be silent. `is_awaited` says that the answer decides something now."""
        return self._deadline + (GRACE if is_awaited and (session.has_served or not self._is_silent) else 0)

    def _wait(self, service: Service, session: Session, *, is_attempt: bool) -> float:
        """Returns for how long the agent may be silent. A call that it cannot reject waits only for the deadline."""
        slot = self._slots.get(service.path)
        word = slot and slot.live_word()
        if not word and session.may_refuse():
            # The page cannot decide without a slot, so the wait lasts until the agent counts as lost.
            return self._deadline + PATIENCE
        is_only_tracked = word and purpose_of(word) == TRACKING and word & SHARE
        follows_failures = (tally := service.placed) is not None and tally.is_checking
        return self._patience(session, is_attempt or follows_failures or service.has_shared_pool or not is_only_tracked)

    def _without_answer(self, service: Service, trouble: Exception, *, counts_rejection: bool) -> Permit:
        """Rejects the call if the agent is only slow and its page requires a permit. Otherwise the call goes ahead."""
        slot = self._slots.get(service.path) if isinstance(trouble, TimeoutError) else None
        word = slot and slot.live_word()
        if word and (purpose_of(word) != TRACKING or not word & SHARE):
            if counts_rejection:
                if tally := service.placed:
                    tally.count_refusal()
                self._count(late=1, rejected=tally is None)
            raise service.unconfirmed_rejection(word)
        if self._local and isinstance(trouble, OSError) and not word:
            return self._decide_locally(self._local, service, trouble, counts_rejection=counts_rejection)
        self._go_unguarded(service, trouble)
        # An agent that refuses the request would refuse the report too.
        tell = functools.partial(self._report_later, service.path) if isinstance(trouble, OSError) else None
        return Permit(tell, monotonic_ns(), call_timeout=service.call_timeout, target=service, guarded=False)

    def _decide_locally(self, local: LocalBreakers, service: Service, trouble: Exception, *, counts_rejection: bool) -> Permit:
        try:
            record, is_probe = local.admit(service.path)
        except Rejected:
            if counts_rejection:
                self._count(rejected=1, late=isinstance(trouble, TimeoutError))
            raise
        self._go_unguarded(service, trouble)

        def tell(call: Call) -> None:
            # A forked child has breakers of its own, and the inherited lock may be held.
            if local is self._local:
                record(call)
            self._report_later(service.path, call)
            self._events.compare(service.path)

        return Permit(
            tell,
            monotonic_ns(),
            not is_probe,
            service.call_timeout,
            target=service,
            guarded=False,
            is_tracked=is_probe,
            is_recovering=is_probe,
        )

    def _honour(self, service: Service) -> Permit:
        return honouring.honour(self, service)

    def _report_without_permit(self, path: str, call: Call) -> None:
        session = self._session
        if session is not None and session.has_served and not session.is_over:
            session.report_without_permit(path, call)
        else:
            self._report_later(path, call)

    def _report_later(self, path: str, call: Call) -> None:
        was_empty, session = not self._backlog, self._session
        self._backlog.add(path, call)
        if was_empty and session is not None:
            session.wake()

    def _connected(self) -> Session:
        """Returns the session, connecting if needed. The first request waits for the agent's hello; this does not."""
        with self._lock:
            if self._session is not None and not self._session.is_over:
                return self._session
            if self._session is not None and self._session.has_served:
                self._attempts, self._not_before = 0, 0.0
            if self._session is not None:
                self._is_silent, self._is_too_old = self._session.was_silent, self._session.was_too_old
            self._session = None
            # Waiting calls leave their queues unguarded until the agent is back.
            is_urgent = self._queues.has_calls() and monotonic() >= self._attempted_at + PAUSE_MIN
            if monotonic() < self._not_before and not is_urgent:
                if self._is_too_old:
                    raise AgentTooOldError
                raise ConnectionError("the last attempt to connect failed; waiting to retry")
            self._is_too_old = False
            # Back off until a connection works, with jitter so that processes do not reconnect together.
            pause = min(PAUSE_MIN * 2 ** min(self._attempts, DOUBLINGS_MAX), PAUSE_MAX)
            self._not_before = monotonic() + pause * random.SystemRandom().uniform(0.5, 1)
            self._attempts += not is_urgent
            self._attempted_at = monotonic()
            self._count(connects=1)
            hello = hello_in(self._namespace)
            line, on_answer = system.connect(self._places), self._local.discard if self._local else lambda: None
            self._session = Session(
                line,
                _weakly(self._count),
                self._service_name,
                self._backlog,
                self._slots,
                hello,
                on_answer,
                self._accounts,
                self._queues,
                _weakly(self._record_outcomes),
                self._served_names,
                weakref.ref(self),
            )
            _sessions.add(self._session)
            self._states = States(self._session)
            _speak_at_the_end_of_jobs()
            return self._session

    def _count(self, **calls: int) -> None:
        with self._counting:
            for name, more in calls.items():
                setattr(self._counters, name, getattr(self._counters, name) + more)

    def _go_unguarded(self, service: Service, trouble: Exception) -> None:
        _log.debug("a call to %s is allowed unguarded: %s", service.path, trouble)
        self._count(unguarded=1, late=isinstance(trouble, TimeoutError))
        if isinstance(trouble, RefusedNameError):
            mistakes.log("refused name", "breakerd does not guard %r: %s", service.path, str(trouble))
        else:
            self._unguarded_in_a_row += 1
            self._warn_of_outage(trouble)

    def _end_outage(self) -> None:
        self._unguarded_in_a_row = 0
        _warned.pop(self._places[0][0], None)

    def _warn_of_outage(self, trouble: Exception) -> None:
        """Warns once per outage: at once if an agent is expected, otherwise after several calls.

        An agent that is too old gets its warning even if the outage has had one.
        """
        is_too_old = isinstance(trouble, AgentTooOldError)
        is_barred = isinstance(trouble, PermissionError)
        is_full = isinstance(trouble, AgentFullError)
        is_missed = is_full or isinstance(trouble, NamespaceError) or (self._is_named and isinstance(trouble, ConnectionError))
        place = self._places[0][0]
        is_news = place not in _warned or (is_too_old and not _warned.get(place))
        if not (is_news and (is_too_old or is_barred or is_missed or self._unguarded_in_a_row >= UNGUARDED_MAX)):
            return
        _warned[place] = is_too_old
        if not system.IS_LINUX:
            advice = "the agent needs Linux"
        elif is_too_old:
            advice = "upgrade it to 0.2.5 or later"
        elif is_barred:
            advice = "grant access with a group in `socket.owner`, or `socket.mode`, in the agent's configuration"
        elif is_full:
            advice = "use one client per process, and look for a program that leaks connections"
        elif isinstance(trouble, NamespaceError):
            advice = "check the namespace, from the program or BREAKERD_NAMESPACE"
        elif isinstance(trouble, TimeoutError):
            advice = "check the agent with `breakerctl status`"
        else:
            advice = "start `breakerd`, or set the socket path in BREAKERD_SOCKET or in the program"
        why = trouble.__context__ if isinstance(trouble.__context__, ConnectionError) and not is_too_old else trouble
        effect = "local breakers decide calls" if self._local else "calls are allowed unguarded"
        _log.warning("the breakerd agent is unavailable, so %s: %s; %s", effect, why, advice)


@functools.cache
def _unpickled(
    path: str | None,
    deadline: float,
    service_name: str | None,
    namespace: str | None,
    local_breaker: LocalBreaker | None,
    workers: int | None,
    wait: float | None,
) -> Client:
    return Client(
        path, deadline, service_name, namespace=namespace, local_breaker=local_breaker or False, workers=workers, wait=wait
    )


def _weakly(method: Callable[..., None]) -> Callable[..., None]:
    """Returns a function that calls the method while its client exists, without keeping it alive."""
    reference = weakref.WeakMethod(method)

    def call(*args: object, **options: object) -> None:
        if alive := reference():
            alive(*args, **options)

    return call


def _report(session: Session, service: Service, permit: int, call: Call) -> None:
    session.report(permit, call)
    session.on_outcomes([(service.path, call, 1)])
    service.permit_ended()
    if call[0] == SUCCESS:
        service.streams_hang = False


def _has_waited(seconds: float) -> bool:
    """Sleeps for a drill's delay. Returns False instead inside an event loop, where sleeping blocks other tasks."""
    if not loops.may_block():
        return False
    time.sleep(seconds)
    return True


def _close_all() -> None:
    for client in tuple(_clients):
        client._disconnect()
    forks.check()
    for session in tuple(_sessions):
        # Its client is gone, but its thread may not have finished.
        if not session.is_over:
            session.finish()


def _speak_at_the_end_of_jobs() -> None:
    """Closes clients when a forked `multiprocessing` worker exits. It skips `atexit` but runs its own finalizers."""
    util, process = map(sys.modules.get, ("multiprocessing.util", "multiprocessing.process"))
    if util and process and process.parent_process() is not None and _told_at_exit_by[0] != os.getpid():
        _told_at_exit_by[0] = os.getpid()
        util.Finalize(None, _close_all, exitpriority=-1)


def _forget_connections() -> None:
    """Drops the connections in a forked child: they and their reporting threads belong to the parent."""
    sessions = tuple(_sessions)
    _sessions.clear()
    for client in tuple(_clients):
        client._begin()
        for service in tuple(client._services.values()):
            service.forked()
    for session in sessions:
        session.disown()


_log = logging.getLogger("breakerd")
_clients: weakref.WeakSet[Client] = weakref.WeakSet()
_sessions: weakref.WeakSet[Session] = weakref.WeakSet()
# By the first socket path of each client that has warned of unguarded calls: whether the agent was too old.
_warned: dict[str, bool] = {}
_told_at_exit_by = [0]
forks.in_child(_forget_connections)
atexit.register(_close_all)

# Unguarded calls in a row before a warning, if no socket was configured. Brief runs without an agent stay quiet.
UNGUARDED_MAX = 10
SERVED_NAMES_MAX = 64

DRILLED_CALL_NS = 10**9  # For this long after a drill's delay, a full pool is the drill's doing.
RULE_INTERVAL = 1.0  # Seconds until a call notices a reloaded fallback.

# Seconds between attempts to connect: much longer than an attempt, shorter than a restart.
PAUSE_MIN, PAUSE_MAX, DOUBLINGS_MAX = 0.05, 5.0, 7
