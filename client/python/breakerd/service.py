"""One service, and the ways to guard a call to it."""

import functools
import inspect
import math
import threading
from collections import deque
from collections.abc import Callable, Collection, Coroutine
from contextlib import AbstractAsyncContextManager, suppress
from time import monotonic_ns
from types import FunctionType
from typing import Any, Protocol, overload

from .base import forks
from .base.forks import unforked
from .base.names import check_form
from .base.proxy import GeneratorFunction
from .base.wire import PICK_AGENT, PICK_CLIENT, Answer
from .cache.sharing import CacheScope
from .call import holding, inner, nesting
from .call.admission import Admission, Owner, Undecided, report_use, spare_worker
from .call.answers import awaited, followed, followed_result
from .call.own_queue import OwnQueue
from .call.page import (
    ALL_PPM,
    EVIDENCE_AT,
    PERMIT,
    PROBE,
    SHARE,
    STATE_AT,
    TENANT_AT,
    Connection,
    PagePermit,
    Tally,
    Turn,
    purpose_of,
    seconds_until,
)
from .call.stalls import Histories
from .call.strikes import Strikes
from .events import Events, Source
from .fallback import Answer as FallbackAnswer
from .fallback import Fallbacks, RuleSource, falling_back
from .local import LocalBreakers
from .outcome.classifier import Classifier, Classify
from .outcome.results import SUCCESS
from .permit import Call, Permit, enclosing, set_enclosing
from .pool.pool import Account, RequestStack, Worker
from .pool.progress import Binding, RequestCall, RequestScope, acquiring, current_request
from .pool.slots import SlotLentError
from .rejected import CODE_BY_STATE, EVIDENCE, STATES, WHOSE, Rejected
from .retries import Retries, RetrySource

Function = Callable[..., Any]


class AgentClient(Owner, RetrySource, RuleSource, Source, Protocol):
    """The part of `Client` that a `Service` needs."""

    _events: Events
    _local: LocalBreakers | None
    _hanging_streams: dict[str, int]
    _prompt_streams: dict[tuple[str, object], int]
    _strikes: Strikes
    _histories: Histories

    def ask(self, service: Service, pick: int) -> Permit: ...
    def resume(self, service: Service) -> Tally | None: ...
    def ask_why(self, service: Service, tally: Tally, take: Callable[[Answer], None]) -> None: ...
    def _count(self, **calls: int) -> None: ...
    def _without_answer(self, service: Service, trouble: Exception, *, counts_rejection: bool) -> Permit: ...
    def _honour(self, service: Service) -> Permit: ...
    def _report_without_permit(self, path: str, call: Call) -> None: ...
    def _choice(self, service: Service, instances: Collection[str], *, is_ordered: bool, is_repeatable: bool) -> Function: ...
    def _continues_request(self, path: str) -> bool: ...
    def _expect_retries(self, path: str) -> None: ...
    def _spend_retry(self, path: str, is_quick: bool) -> bool: ...


class PolicyDecorator(Protocol):
    """Makes a function return an `Answer`."""

    @overload
    def __call__[**P, T](  # type: ignore[overload-overlap]
        self, function: Callable[P, Coroutine[Any, Any, T]], /
    ) -> Callable[P, Coroutine[Any, Any, FallbackAnswer[T]]]: ...
    @overload
    def __call__[**P, T](self, function: Callable[P, T], /) -> Callable[P, FallbackAnswer[T]]: ...


class Service:
    """Guards the calls to one service. Get an instance from `Client.service`.

    An exception is classified together with its causes: those chained by `raise … from` or by a `raise` in an `except` block,
    and those wrapped in the errors of retry libraries. In an exception group, a failure outweighs the other members. A
    policy's `exceptions` and `ignore` match the classes and base classes of all of these. An unknown exception's kind is its
    name, such as `key_error`. An invalid request is not counted. A value that cannot be encoded as text or JSON, or is out of
    range, is ignored. A request that httpx drops at a graceful HTTP/2 `GOAWAY` is abandoned, but it is retried and runs the
    fallback.

    The exceptions with which a task of Celery, Dramatiq, RQ, arq or Huey retries, skips or ends itself are not counted, run no
    fallback and are not retried. If such an exception is raised while an error of the service is handled, or is given a caught
    exception as in `self.retry(exc=error)`, that error counts. A guard cannot see a status that the task only reads, so call
    `raise_for_status()` or use an adapter. The redirects and aborts of Werkzeug, Starlette and aiohttp count by their status.
    Django's `Http404`, `PermissionDenied` and `BadRequest` are ignored.

    The errors of psycopg 2 and 3, asyncpg, pg8000, PyMySQL, MySQL Connector, `sqlite3`, PyMongo and redis-py are recognized,
    also inside those of SQLAlchemy, Django and peewee. Other DB-API drivers are classified by their standard classes.
    A query on a closed database connection is a failure, because drivers report it like a lost connection.

    Inside a guard, the outer permit also covers an inner guard of the same service or of a parent: the inner call does not
    wait, and is rejected only if an operator has forced the breaker open. This exemption does not apply while another inner
    guard runs in parallel. It ends once ten inner calls in a row that needed it have failed or been abandoned.

    Nested guards find each other through `contextvars`, which reach tasks and `asyncio.to_thread`, but not a thread pool or a
    new greenlet. Without that context, a failure still counts once and a warning is logged, but a success counts twice and the
    call takes two slots of `max_concurrent`. An endpoint's guard around a guard of its parent then also counts failures twice
    for the parent.
    """

    def __init__(self, client: AgentClient, path: str) -> None:
        check_form(path)
        self.path = path
        self._client = client
        # The page's last decision that allowed all calls, or `NO_TURN`.
        self._turn = NO_TURN
        self.placed: Tally | None = None
        # The policy's last known call time-out in seconds. It is kept so that calls stay limited without an agent.
        self.call_timeout: float | None = None
        # The connection on which the service's slot was last requested.
        self.asked_on: Connection | None = None
        # The page's last decision to reject calls, and the agent's reason for it.
        self._reason: tuple[int, Answer | None] = (0, None)
        # When to request that reason again, because a ramp's share or the phase of a recovery may have changed.
        self._reason_due = 0
        # Until when calls that a drill has delayed may hold workers.
        self.drilled_until = 0
        # Held by the one call that asks for a probe.
        self._probe_turn = threading.Lock()
        # Whether a probe of this process has ended since the agent was last asked. The page may not show that yet.
        self._has_ended_probe = False
        # The last retry time on the page after which a call has asked the agent.
        self._claimed_until = 0
        # Whether guards run inside its permits from `acquire`, which the fast path does not record.
        self._has_inner_guards = False
        self.own_queue = OwnQueue()
        self._forget_pool()

    @property
    def streams_hang(self) -> bool:
        """Whether a caller has recently given up on a silent stream. The client stores it, as an idle service is dropped."""
        return monotonic_ns() < self._client._hanging_streams.get(self.path, 0)

    @streams_hang.setter
    def streams_hang(self, do_hang: bool) -> None:
        paths = self._client._hanging_streams
        if not do_hang:
            paths.pop(self.path, None)
            return
        if len(paths) >= HANGING_MAX:
            paths.popitem()
        paths[self.path] = monotonic_ns() + HANG_MEMORY_NS

    @property
    def prompt_streams(self) -> dict[tuple[str, object], int]:
        """The number of consecutive known streams that have responded promptly, for each service and gRPC method."""
        return self._client._prompt_streams

    @property
    def strikes(self) -> Strikes:
        """The client's record of broken streams."""
        return self._client._strikes

    @property
    def histories(self) -> Histories:
        """The client's record of the usual timing of streams, from which it detects stalls."""
        return self._client._histories

    def acquire(self) -> Permit:
        """Returns a permit for one call, or raises `Rejected`. If the agent does not answer, the call is allowed.

        Use the permit in a `with` block, which reports any exception as the call's outcome. A permit that is held without
        `with` is also shared by the guards that run before its outcome is reported, but those guards take their own slots of
        `max_concurrent`. The library detects such nesting only on a service's first call, or when a nested call fails. Until
        then, a success counts twice. A second `acquire` without `with` is a separate call.
        """
        return self._acquire_fast() or self._acquire_to_hold()

    def acquire_async(self) -> AbstractAsyncContextManager[Permit, None]:
        """Like `acquire`, for an `async with` block. It can wait without blocking the event loop."""
        return _AsyncBlock(self)

    def acquire_for_guard(self) -> Permit:
        """Like `acquire`, for an adapter that makes the call itself. It shares a permit that the caller holds."""
        permit = self._acquire_fast() or self._begin_call(is_guard=True)
        permit._was_guard = True
        return permit

    def acquire_for_async_guard(self) -> Coroutine[Any, Any, Permit]:
        """Like `acquire_for_guard`, but it can wait for a worker in an event loop."""
        request = current_request()
        return self._acquire_async() if request is None else self._begin_call_async(request)

    def _acquire_fast(self) -> PagePermit | None:
        """The fast path. It has a permit for a call outside other guards, if the cached decision applies and there is room."""
        turn = self._turn
        if turn.words[turn.index] != turn.word or enclosing()._moment is not None or not unforked[0]:
            return None
        try:
            worker: Worker | None = self._idle.pop()
        except IndexError:
            worker = spare_worker(self._client, self)
        if worker is None:
            return None
        permit = PagePermit()
        permit._worker = worker
        permit._turn = turn
        permit._moment = turn.moment
        permit._scope = permit._observer = None
        request = current_request()
        if request is None:
            permit._request = None
        else:
            permit._request = request.begin(self._client, self.path)
            if self._counts_scopes:
                worker.join_later(request)
        permit._began = monotonic_ns()
        turn.begun.append(None)
        if turn.tally.is_quiet:
            turn.tally.stir()
        return permit

    def _begin_call(self, is_guard: bool) -> Permit:
        """Gets a permit on the slow path. The call counts once in its request, however often it asks."""
        request = current_request()
        if request is None:
            return self._acquire(is_guard)
        with Binding(acquiring, call := self._count_in(request, is_guard)):
            permit = self._acquire(is_guard)
        # A worker that was idle has no scope yet.
        if self._counts_scopes and permit._worker:
            permit._worker.join_later(request)
        permit._request = call
        return permit

    async def _begin_call_async(self, request: RequestScope) -> Permit:
        with Binding(acquiring, call := self._count_in(request, is_guard=True)):
            permit = await self._acquire_async()
        if self._counts_scopes and permit._worker:
            permit._worker.join_later(request)
        permit._request = call
        return permit

    def _count_in(self, request: RequestScope, is_guard: bool) -> RequestCall:
        outer = None if enclosing()._moment is None else nesting.outer_permit(self.path, is_guard)
        return request.begin(self._client, self.path, None if outer is None else outer._request)

    async def _acquire_async(self) -> Permit:
        if enclosing()._moment is None and (permit := self._acquire_at_once()):
            permit._was_guard = True
            return permit
        self._prepare()
        try:
            if nesting.may_borrow(self.path):
                permit = await nesting.acquire_async(self)
            else:
                permit = self._acquire_nested_at_once() or await Admission(self._client, self, self._decide).wait_async()
        except Rejected as rejected:
            self._announce_rejection(rejected)
            raise
        permit._was_guard = True
        return self._announce(permit)

    def call[**P, T](self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Acquires a permit, calls the function, and reports the outcome."""
        run: Any = self._run_async if _is_async(function) else self._run
        answer: T = run(function, None, args, kwargs)
        return answer

    @overload
    def guard[F: Function](
        self, function: F, *, fallback: Function | None = None, on_failure: bool = False, classify: Classify | None = None
    ) -> F: ...

    @overload
    def guard[F: Function](
        self, *, fallback: Function | None = None, on_failure: bool = False, classify: Classify | None = None
    ) -> Callable[[F], F]: ...

    def guard(
        self,
        function: Function | None = None,
        *,
        fallback: Function | None = None,
        on_failure: bool = False,
        classify: Classify | None = None,
    ) -> Any:
        """Decorates a function or an async function: each call of it is a call to the service.

        The call ends when its result has been read or has failed, even if the function returns earlier with a generator,
        context manager, future or other awaitable. Leaving an iteration early is not a failure. A returned context manager is
        timed until it is entered. An exception in its body counts only if it is an error status, a timeout or a network error,
        or comes from the entered object or that object's library.

        An HTTP response is classified by its status. An object is recognized as a response if it has `raise_for_status`,
        `getcode` or `getheader`, or has `headers` and no `id`. A deprecated heuristic also recognizes classes whose names end
        in `Response`, `Resp`, `Reply`, `Result` or `Answer`.

        A rejected call runs `fallback` with the same arguments, or raises `Rejected`. An awaited call is cancelled at the
        policy's timeout. A synchronous call cannot be interrupted, so a late result is reported as a timeout. With
        `on_failure`, the fallback also answers a call that has failed by the time the function returns. A function that
        returns a coroutine must then be `async def`.

        `classify` gets what the function has returned or raised. It returns `success`, `failure`, `timeout`, `throttled`,
        `ignored` or `cancelled`, a pair such as `("failure", "sold_out")` to name the kind, or None for the default. If it
        raises or returns anything else, the default applies, and that is logged once a minute. It does not see rejections,
        cancellations, a generator's items, or gRPC's futures and streams. It cannot withdraw a failure that an adapter inside
        the call has reported. Fallbacks and retries act on the outcome that `classify` returns.

        A guard inside the function, for the same service, a parent or an endpoint, shares this call's permit.
        """
        if function is None:
            return functools.partial(self.guard, fallback=fallback, on_failure=on_failure, classify=classify)
        if on_failure and fallback is not None:
            return self._with_fallbacks(None, None, fallback, classify, function)
        run = self._runner(function, classify)

        def call(*args: Any, **kwargs: Any) -> Any:
            return run(function, fallback, args, kwargs, classify and Classifier(classify))

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            return await run(function, fallback, args, kwargs, classify and Classifier(classify))

        return _disguised(function, call, call_async)

    def choose[T](
        self,
        instances: Collection[str],
        function: Callable[[str], T],
        *,
        fallback: Callable[[], Any] | None = None,
        on_failure: bool = False,
        classify: Classify | None = None,
        repeatable: bool = False,
    ) -> T:
        """Guards one call of the function, and passes it one of the instances. Await the result of an async function.

        An instance gets fewer calls if it is sick, or has more of this process's calls in flight. An instance whose breaker
        rejects the call is skipped. After a failure, the next choice prefers another instance. The list may change with each
        call, and an empty list raises `ValueError`. If an instance is a URL, its scheme, credentials and query are not sent to
        the agent.

        While no agent provides weights, an instance that has failed five times in a row gets only one trial call every 5
        seconds.

        The options are those of `guard`, but `fallback` gets no arguments. For the policy's fallback, call this inside a
        function with `policy_fallback`. `wait` and `on_failure` need an `async def`, not a lambda that returns a coroutine.

        With `repeatable`, the function may run once more with another instance, while the breaker is closed and the retry
        budgets allow it. A synchronous function is repeated after a failure other than a timeout. A coroutine is also repeated
        after a timeout, or as soon as it takes unusually long. Each of its attempts therefore runs in its own task, and the
        attempt that loses the race is cancelled. Unless the second attempt succeeds, the caller gets the first attempt's
        result. The unused result is closed.

        An attempt's task inherits the caller's context variables, and the caller gets the winner's changes. A returned
        generator, future or context manager is not repeated if it fails later, so call aiohttp and `grpc.aio` in an
        `async def`.
        """
        run = self._client._choice(self, instances, is_ordered=False, is_repeatable=repeatable)
        answer: T = run(function, fallback, on_failure, classify)
        return answer

    def choose_in_order[T](
        self,
        instances: Collection[str],
        function: Callable[[str], T],
        *,
        fallback: Callable[[], Any] | None = None,
        on_failure: bool = False,
        classify: Classify | None = None,
        repeatable: bool = False,
    ) -> T:
        """Like `choose`, for a primary with backups.

        It chooses the first instance in the list that does not reject the call and is not clearly failing.
        """
        run = self._client._choice(self, instances, is_ordered=True, is_repeatable=repeatable)
        answer: T = run(function, fallback, on_failure, classify)
        return answer

    def policy_fallback(
        self,
        *,
        key: Callable[..., str | int],
        fallback: Function | None = None,
        cache: str | None = None,
        classify: Classify | None = None,
    ) -> PolicyDecorator:
        """Like `guard`, but the policy's `fallback` answers rejected and failed calls. The function then returns an `Answer`.

        `key` gets the call's arguments, including a method's `self`, and must return a key that includes everything that the
        result depends on. Each decorated function has its own cached results, but functions of the same service share them if
        they pass the same name as `cache`. If the policy has no answer, `fallback` runs. Without `fallback`, the caller gets
        the original result or exception.

        A function may be decorated anew for each call. Without `cache`, it can then read the result of an earlier decoration,
        but only if that one was garbage-collected after a single call. This is logged once. The two functions must have the
        same code, bound instance, defaults and captured values, and the same code for `key` and `classify`. Up to about 500
        values of plain data are compared by content, and other objects by identity. So the key must cover global state, such
        as the tenant in a context variable, and the attributes of objects that are compared by identity.

        The keys `7` and `"7"` differ. A function that returns a coroutine must be `async def`. Results are pickled, so each
        caller gets a copy. Iterators, streamed bodies and results that cannot be pickled are not cached. Nor is a result
        cached if the last guard or adapter inside the function did not succeed, or if one of several concurrent inner calls
        failed. If the failed inner call shared this call's permit, the fallback answers.

        An answer that counts as ignored, such as a 403 or 404 but not a 408, evicts the key's cached result. An ignored answer
        to an inner guard does too, unless the outer call then succeeds. So does an exception of your own, unless it is raised
        `from` a failure of the service, follows one that an inner guard has seen, or is a failure by `classify` or the policy's
        `exceptions`. An implicit `__context__` is not enough, and each member of a group must qualify.
        """
        if not callable(key):
            raise TypeError(f"the key must be a function of the call's arguments, not {key!r}")
        if cache is not None and not isinstance(cache, str):
            raise TypeError(f"the name of a cache must be a string, not {cache!r}")
        return functools.partial(self._with_fallbacks, key, cache, fallback, classify)

    def retries(
        self,
        attempts: int = 3,
        *,
        backoff: float = 0.1,
        max_wait: float = 10.0,
        deadline: float = math.inf,
        classify: Classify | None = None,
    ) -> Retries:
        """Returns tenacity's `retry` and `wait` for a function that calls this service.

        Retry only calls that may be repeated: reads, or writes with an idempotency key.

        `attempts` includes the first attempt. The wait starts at `backoff` seconds and doubles. No retry waits for longer than
        `max_wait`, or starts later than `deadline` after the first attempt. If the guard has a `classify` function that
        classifies returned values, pass that function here too.

        Retries are limited by a general budget. In addition, each successful call earns a retry, as long as the retries of
        quick failures succeed and the breaker is closed. The `retry` predicate must therefore also see the attempts that
        succeed: put it first if you combine it with other conditions.

        tenacity needs no `stop`. The caller gets the last response or exception unchanged.

        If this handle's `wait` exceeds 3 seconds, retries need no budget and continue during an outage, because each one
        waits for its permit. An adapter's `wait` alone does not have that effect.
        """
        self._client._expect_retries(self.path)
        return Retries(self._client, self.path, self._allow_retry, attempts, backoff, max_wait, deadline, classify)

    def state(self) -> str:
        """Returns the breaker's state, which is one of `STATES`, without making a call.

        The state is `unknown` if neither an agent nor an in-process breaker decides the service's calls.
        """
        self._client._refresh_state(self.path, is_awaited=True)
        self._client._events.follow(self.path)
        return self._client._known_state(self.path)[0]

    def _allow_retry(self, is_quick: bool) -> bool:
        return not nesting.follows_honoured_call(self.path) and self._spend_retry(is_quick)

    def _spend_retry(self, is_quick: bool) -> bool:
        return self._client._spend_retry(self.path, is_quick)

    def _with_fallbacks(
        self,
        key: Callable[..., str | int] | None,
        cache: str | None,
        fallback: Function | None,
        classify: Classify | None,
        function: Function,
    ) -> Any:
        run, scope = self._runner(function, classify), CacheScope(cache, function, (key, classify))
        fallbacks = Fallbacks(self._client, self.path, run, function, key, scope, fallback, classify)

        def call(*args: Any, **kwargs: Any) -> Any:
            answer = fallbacks.call(*args, **kwargs)
            return answer if key else answer.value

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            answer = await fallbacks.call_async(*args, **kwargs)
            return answer if key else answer.value

        return _disguised(function, call, call_async)

    def _runner(self, function: Function, classify: Classify | None) -> Function:
        """Returns the method that runs a call. The fast path does not look at plain answers, which `classify` must see."""
        if classify is not None and not callable(classify):
            raise TypeError(f"classify must be a function of an answer or an exception, not {classify!r}")
        return self._run_async if _is_async(function) else self._run if classify is None else self._run_otherwise

    def place(self, tally: Tally) -> None:
        """Lets the page decide calls from now on."""
        self.call_timeout = tally.call_timeout
        self.placed, self._turn = tally, NO_TURN

    def forget(self, tally: Tally) -> None:
        """Goes back to asking the agent, unless a newer tally has replaced this one."""
        if self.placed is tally:
            self.placed, self._turn, self.asked_on = None, NO_TURN, None

    def leave_fast_path(self) -> None:
        """Discards the cached decision, so that the next call takes the slow path."""
        self._turn = NO_TURN

    def report_without_permit(self, call: Call) -> None:
        """Reports a call for which the agent holds no permit."""
        self._client._report_without_permit(self.path, call)

    def count_in_flight(self, permit: Permit) -> object:
        """Counts a stream as in flight again, after it has resumed with its outcome still unreported.

        The agent sees the call for as long as the returned object is kept. The caller must hold the pools' lock.
        """
        if worker := permit._worker:
            if worker.account.pool.size.group and not permit._is_tracked:
                self._client._accounts.local_calls.add(worker)
            report_use(self._client, worker.account)
        if permit._is_tracked or isinstance(permit, PagePermit):
            return permit
        tally = self.placed or self._client.resume(self)
        if not (tally and (word := tally.slot.live_word())):
            return permit
        moment = tally.turn(word).moment
        tally.stir()
        return moment

    def note_inner_guard(self) -> None:
        """Notes that a guard has run inside a permit that is held without `with`."""
        self._has_inner_guards, self._turn = True, NO_TURN

    def forked(self) -> None:
        """Drops what a thread of the parent process may have held."""
        self._probe_turn = threading.Lock()
        self.placed, self._turn, self.asked_on = None, NO_TURN, None
        self._forget_pool()

    def _forget_pool(self) -> None:
        self._account: Account | None = None  # The pool account of the last call on the slow path.
        self._idle: deque[Worker] = deque()  # The workers that the fast path may take.
        self._counts_scopes = False  # Whether the pool of those workers counts request scopes.
        self._mixed_until = 0
        self.has_shared_pool = False

    def _use(self, account: Account) -> None:
        """Notes the pool of a call. The fast path cannot afford to look it up, so it is off while calls come from several."""
        if self._account not in (None, account):
            self._mixed_until = monotonic_ns() + MIXED_MEMORY_NS
        self._account = account
        self.has_shared_pool = bool(account.pool.size.group) and not self._client._accounts.is_agent_old
        if account.pool.counts_requests or monotonic_ns() >= self._mixed_until:
            self._idle, self._counts_scopes = account.idle, account.pool.counts_scopes
        elif not isinstance(self._idle, RequestStack):
            # That stack refuses the calls of other pools by itself.
            self._idle = deque()

    def _run(self, function: Function, fallback: Function | None, args: Any, kwargs: Any, _classifier: None = None) -> Any:
        """Runs one call. It repeats `_acquire_fast`, because calling it would cost a tenth more."""
        turn = self._turn
        if turn.words[turn.index] != turn.word or enclosing()._moment is not None or not unforked[0]:
            return self._run_otherwise(function, fallback, args, kwargs)
        try:
            worker: Worker | None = self._idle.pop()
        except IndexError:
            worker = spare_worker(self._client, self)
        if worker is None:
            return self._run_otherwise(function, fallback, args, kwargs)
        permit = PagePermit()
        permit._worker = worker
        permit._turn = turn
        permit._moment = turn.moment
        permit._scope = permit._observer = None
        request = current_request()
        if request is None:
            permit._request = None
        else:
            permit._request = request.begin(self._client, self.path)
            if self._counts_scopes:
                worker.join_later(request)
        permit._began = began = monotonic_ns()
        turn.begun.append(None)
        if turn.tally.is_quiet:
            turn.tally.stir()
        set_enclosing(permit)
        try:
            answer = function(*args, **kwargs) if kwargs else function(*args)
        except BaseException as error:
            permit._fail(error)
            raise
        if turn.is_attentive or type(answer) not in COMPLETE or permit._scope is not None:
            permit._leave()
            return followed(answer, permit)
        now = monotonic_ns()
        permit._moment = permit._worker = None
        turn.ended.append(now - began)
        if permit._request is not None:
            permit._request.answered(self.path)
        if now < worker.account.reuse_until:
            worker.stack.append(worker)
        else:
            worker.end(SUCCESS, (now - began) // 1000)
        return answer

    def _run_otherwise(
        self, function: Function, fallback: Function | None, args: Any, kwargs: Any, classifier: Classifier | None = None
    ) -> Any:
        """Runs one call when the cached decision does not apply, or inside another guard."""
        try:
            permit = self._begin_call(is_guard=True)
        except Rejected as rejected:
            if fallback is None:
                raise
            with falling_back(self._client, self.path, rejected):
                return fallback(*args, **kwargs)
        if classifier is not None:
            permit._classifier = classifier
        permit._enclose()
        try:
            answer = function(*args, **kwargs)
        except BaseException as error:
            permit._fail(error)
            raise
        finally:
            permit._leave()
        return followed(answer, permit)

    async def _run_async(
        self, function: Function, fallback: Function | None, args: Any, kwargs: Any, classifier: Classifier | None = None
    ) -> Any:
        """Runs one call of an async function."""
        permit = self._acquire_fast() if classifier is None else None
        if permit is None:
            return await self._run_async_otherwise(function, fallback, args, kwargs, classifier)
        try:
            coroutine = function(*args, **kwargs) if kwargs else function(*args)
        except BaseException:
            # The arguments do not match, so no call was made.
            permit.cancel()
            raise
        # The garbage collector may close this coroutine in a context that the permit does not enclose.
        permit._was_guard = True
        if permit._turn.is_attentive:
            return await awaited(coroutine, permit)
        set_enclosing(permit)
        try:
            answer = await coroutine
        except BaseException as error:
            permit._fail(error)
            permit._leave()
            raise
        if type(answer) not in COMPLETE or permit._scope is not None:
            permit._leave()
            return followed_result(answer, coroutine, permit)
        permit.__exit__(None, None, None)
        return answer

    async def _run_async_otherwise(
        self, function: Function, fallback: Function | None, args: Any, kwargs: Any, classifier: Classifier | None
    ) -> Any:
        try:
            permit = await self.acquire_for_async_guard()
        except Rejected as rejected:
            if fallback is None:
                raise
            with falling_back(self._client, self.path, rejected):
                instead = fallback(*args, **kwargs)
                return await instead if inspect.isawaitable(instead) else instead
        if classifier is not None:
            permit._classifier = classifier
        try:
            coroutine = function(*args, **kwargs)
        except BaseException:
            # The arguments do not match, so no call was made.
            permit.cancel()
            raise
        return await awaited(coroutine, permit)

    def permit_ended(self) -> None:
        """Notes the end of a call with a permit. After a probe, the next call asks the agent, to see the probe's effect."""
        tally = self.placed
        if tally is not None and purpose_of(tally.words, tally.words[tally.index]) == PROBE:
            self._has_ended_probe = True

    def is_recovering(self) -> bool:
        """Returns whether the page shows probes or a ramp."""
        word = self._word()
        return word is not None and STATES[word >> STATE_AT & 7] in ("half_open", "ramping")

    def unconfirmed_rejection(self, word: int) -> Rejected:
        """Builds the exception for a call whose request for a permit was not answered in time."""
        state, evidence = STATES[word >> STATE_AT & 7], EVIDENCE[word >> EVIDENCE_AT & 3]
        reason = "the agent did not confirm a slot for the call in time"
        return Rejected(self.path, state, reason, evidence, None, code="unconfirmed")

    def _acquire_to_hold(self) -> Permit:
        forks.check()
        if holding.has_released():
            return self.acquire()
        turn = self._turn
        # Otherwise calls that overlap would keep each other on the slow path for ever.
        is_recorded = turn.words[turn.index] != turn.word
        permit = self._begin_call(is_guard=False)
        if is_recorded:
            holding.hold(permit)
        return permit

    def _acquire_at_once(self) -> Permit | None:
        """Returns a permit if the cached decision applies, and the pool is less than half full."""
        turn = self._turn
        if turn.words[turn.index] != turn.word or not unforked[0]:
            return None
        try:
            worker: Worker | None = self._idle.pop()
        except IndexError:
            worker = spare_worker(self._client, self)
        return None if worker is None else turn.begin(worker)

    def _acquire_nested_at_once(self) -> Permit | None:
        permit = self._acquire_at_once()
        if permit and permit._worker:
            if self._counts_scopes and (request := current_request()):
                permit._worker.join_later(request)
            nesting.share_worker(permit._worker)
        return permit

    def _acquire(self, is_guard: bool) -> Permit:
        """Gets a permit on the slow path."""
        self._prepare()
        try:
            permit = nesting.acquire(self, is_guard) if enclosing()._moment is not None else self._acquire_alone()
        except Rejected as rejected:
            self._announce_rejection(rejected)
            raise
        return self._announce(permit)

    def _prepare(self) -> None:
        forks.check()
        holding.has_released()
        if self._client._events.listeners:
            self._client._events.follow(self.path)

    def _announce(self, permit: Permit) -> Permit:
        inner.observe(self.path, permit)
        if self._client._events.listeners:
            self._client._events.compare(self.path)
        return permit

    def _announce_rejection(self, rejected: Rejected) -> None:
        inner.observe(self.path, None)
        self._client._events.rejected(self.path, rejected)

    def _acquire_alone(self) -> Permit:
        """Gets a worker and a permit."""
        return self._acquire_nested_at_once() or Admission(self._client, self, self._decide).wait()

    def _decide(self, is_counted: bool, attempt: Callable[[], Permit] | None = None) -> Permit:
        """Gets a permit from the page or the agent. `attempt` decides instead, unless the page allows all calls."""
        tally = self.placed or self._client.resume(self)
        if tally is None:
            return attempt() if attempt else self._ask(PICK_AGENT)
        word: int = tally.words[tally.index]
        if word >> TENANT_AT != tally.tenant:
            # The slot no longer belongs to this service.
            tally.leave()
            return attempt() if attempt else self._ask(PICK_AGENT)
        if local := self._client._local:
            local.note_agent_state(self.path, STATES[word >> STATE_AT & 7])
        share = word & SHARE
        if attempt and (share != ALL_PPM or word & PERMIT or is_counted):
            return attempt()
        if (share != ALL_PPM or word & PERMIT) and self._client._continues_request(self.path):
            return self._ask(PICK_AGENT)
        is_in_share = share == ALL_PPM or (share > 0 and tally.draws(share))
        if not is_in_share and (share or not (self._has_ended_probe or self._claim_retry(tally, word))):
            tally.count_refusal()
            raise self._refusal(tally, word)
        if word & PERMIT or is_counted or not is_in_share:
            return self._ask_in_turn(tally, word, PICK_CLIENT if is_in_share else PICK_AGENT)
        if share == ALL_PPM and tally.claim_check():
            tally.is_checking = True
            try:
                # Without an answer, the page decides.
                with suppress(Undecided):
                    return attempt() if attempt else self._ask(PICK_AGENT)
            finally:
                tally.is_checking = False
        turn = tally.turn(word)
        if share == ALL_PPM and not self._has_inner_guards:
            self._turn = turn
            # The connection may have ended meanwhile, and nothing watches its page any more.
            if tally.has_left:
                self._turn = NO_TURN
        return turn.begin()

    def _claim_retry(self, tally: Tally, word: int) -> bool:
        """Returns whether this is the first call after the retry time. The agent updates the page slightly later."""
        until: int = tally.words[tally.index + 1]
        if until == self._claimed_until or seconds_until(tally.words, tally.index) != 0:
            # The agent may have just cleared the time.
            return bool(tally.words[tally.index] != word)
        self._claimed_until = until
        return True

    def _ask_in_turn(self, tally: Tally, word: int, pick: int) -> Permit:
        """Asks the agent, unless it is for a probe that another call is asking for."""
        if purpose_of(tally.words, word) != PROBE:
            return self._ask(pick)
        turn = self._probe_turn
        if not turn.acquire(blocking=False):
            tally.count_refusal()
            raise self._known_refusal(word, None) or self._refusal_by_state(word, None)
        try:
            return self._ask(pick)
        finally:
            turn.release()

    def _ask(self, pick: int) -> Permit:
        self._has_ended_probe = False
        return self._client.ask(self, pick)

    def _without_answer(self, trouble: Exception, *, counts_rejection: bool) -> Permit:
        return self._client._without_answer(self, trouble, counts_rejection=counts_rejection)

    def _take_over(self, parent: nesting.Nestable) -> Permit:
        """Asks for a call that its parent's share has already admitted. The agent samples it only for a smaller share."""
        ours, theirs = self._word(), parent._word()
        pick = PICK_CLIENT if ours and theirs and ours & SHARE >= theirs & SHARE else PICK_AGENT
        return Admission(self._client, self, lambda _: self._ask(pick)).wait()

    def _honour(self, obtain: nesting.Obtain | None) -> Permit:
        """Gets an inner guard's permit, which the outer permit covers. If it does not, `obtain` decides a call with a wait."""
        try:
            return self._client._honour(self)
        except SlotLentError:
            pass
        except Rejected:
            if obtain is None:
                self._client._count(rejected=1)
                raise
        return obtain(self) if obtain else self._acquire_alone()

    def _has_max_concurrent(self) -> bool:
        return self._client._accounts.limits(self.path)[1] > 0

    def _word(self) -> int | None:
        """Returns the page's decision, if the service has a slot. Calls that share a permit leave it idle."""
        tally = self.placed or self._client.resume(self)
        return None if tally is None else tally.slot.live_word()

    def _is_open(self) -> bool:
        """Returns whether the page rejects all calls for a reason other than the probe budget."""
        word = self._word()
        return word is not None and not word & SHARE and STATES[word >> STATE_AT & 7] in ("open", "forced_open")

    def _is_forced_open(self) -> bool:
        word = self._word()
        return word is not None and STATES[word >> STATE_AT & 7] == "forced_open"

    def _refusal(self, tally: Tally, word: int) -> Rejected:
        """Builds the exception from the agent's full reason if available, otherwise from the bits on the page."""
        retry_after = seconds_until(tally.words, tally.index)
        decision = word >> STATE_AT
        if self._reason[0] != decision:
            self._reason, self._reason_due = (decision, None), 0
        if (now := monotonic_ns()) >= self._reason_due:
            self._reason_due = now + REASON_LASTS_NS
            self._client.ask_why(self, tally, functools.partial(self._take_reason, decision))
        return self._known_refusal(word, retry_after) or self._refusal_by_state(word, retry_after)

    def _refusal_by_state(self, word: int, retry_after: float | None) -> Rejected:
        state, evidence = STATES[word >> STATE_AT & 7], EVIDENCE[word >> EVIDENCE_AT & 3]
        reason = f"the breaker is {state.replace('_', '-')} (source: {WHOSE[evidence]})"
        return Rejected(self.path, state, reason, evidence, retry_after, code=CODE_BY_STATE.get(state, "breaker_open"))

    def _known_refusal(self, word: int, retry_after: float | None) -> Rejected | None:
        decision, told = self._reason
        if told is None or decision != word >> STATE_AT:
            return None
        path, state, code, reason, evidence, _, _, _ = told
        if STATES[decision & 7] == "ramping" and code != "ramping":
            # The agent has named a limit on the calls within the share, but this call is outside it.
            return None
        return Rejected(path, STATES[state], reason, EVIDENCE[evidence], retry_after, code=code)

    def _take_reason(self, decision: int, rejection: Answer) -> None:
        if self._reason[0] == decision:
            self._reason = (decision, rejection)


class _AsyncBlock:
    def __init__(self, service: Service) -> None:
        self._service = service

    async def __aenter__(self) -> Permit:
        self._permit = await self._service.acquire_for_async_guard()
        return self._permit.__enter__()

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._permit.__exit__(kind, error, trace)


def _disguised(function: Function, call: Function, call_async: Function) -> Any:
    """Returns the wrapper that passes for the function."""
    if inspect.isfunction(function) and function.__code__.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        return GeneratorFunction(function, call)
    return functools.wraps(function)(call_async if _is_async(function) else call)


def _is_async(function: Function) -> bool:
    """Like `inspect.iscoroutinefunction`, which costs more than a guarded call, but fast for plain functions."""
    if type(function) is FunctionType and not function.__dict__:
        return bool(function.__code__.co_flags & inspect.CO_COROUTINE)
    return inspect.iscoroutinefunction(function)


HANG_MEMORY_NS = 25 * 10**9  # Shorter than a probe's lease, so that quiet streams cannot hold the probes twice.
MIXED_MEMORY_NS = 60 * 10**9  # A pool with fewer calls than one in this time does not fill.
REASON_LASTS_NS = 10**9
HANGING_MAX = 16_384  # Services whose hanging streams are remembered: as many as a page has.
# Never matches, which forces the slow path.
NO_TURN = Turn.nowhere()
# Types of answers that are complete on return and have no status.
COMPLETE = frozenset(
    (type(None), bool, int, float, complex, str, bytes, bytearray, list, tuple, dict, frozendict, set, frozenset)
)
