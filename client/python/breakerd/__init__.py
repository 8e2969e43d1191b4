"""Ask the host's breakerd before a call, and report how it went.

    payments = breakerd.Client().service("payments")

    with payments.acquire():                      # raises Rejected while calls are rejected
        charge(order)                             # an exception is a failure, a time-out a time-out

    @payments.guard(fallback=charge_tomorrow)     # the same for functions and async functions
    def charge(order): ...

If the agent is missing or stopped, calls are allowed: `permit.guarded` is False, and `client.counters` counts them. While
it runs, its rejections and limits hold, however busy the process is. Share one client between all threads of a process.

Most calls need no request: the agent publishes its decisions on a page of shared memory, and a call reads one word of
it. A background thread reports outcomes in batches. `agent/docs/socket.md` specifies the socket protocol, and
`agent/docs/shared-memory.md` the page. This package needs only the standard library.

Applications use `client`, `service`, `permit` and `best_of`, and their tests `testing`. `outcomes`, `databases` and
`causes` classify exceptions and answers, by the table in `codes`, the deprecated `guesses` and the application's `classifier`.
`exchange`, `reading` and `redirects` serve the HTTP adapters, `forks` resets a child process,
`answers` tracks answers that complete after their function returns, `nesting` shares a permit
between nested guards, `page` counts calls decided by the page, `backlog` keeps the outcomes of unguarded calls,
`session` holds the connection, and `wire` encodes its messages. `fallback` and `cache` follow the policy's fallback,
`retries` advises a retry library, `states` and `events` serve listeners, and `local` decides without an agent.
`admission` gets a call its worker from a `pool` by the rule in `reserve`, and `accounts` reports that. `origins` and
`scope_counts` group the calls by request. `sizes` finds the pool with `servers`, `gunicorn` and `loops`. With the option
`wait`, the handle in `waiting` makes each call a `waiter`, which repeats its `attempt` in one of the `queues`, and sleeps
with `alarms`.
`request_block` and `middleware` open the scope that records a request's `progress`. `earned` allows retries that help.
A `repeatable_choice` or `repeatable_request` is a `repetition`. Each attempt is a `contender`, and async ones `race`.
"""

from .best_of import BestOf
from .client import Client, Counters
from .events import CallRejected, Event, StateChanged
from .fallback import Answer
from .local import LocalBreaker
from .middleware import ASGIMiddleware, WSGIMiddleware
from .permit import Permit
from .rejected import EVIDENCE, STATES, Rejected
from .request_block import request
from .request_marks import repeatable
from .retries import Retries
from .service import Service

__all__ = [
    "EVIDENCE",
    "STATES",
    "ASGIMiddleware",
    "Answer",
    "BestOf",
    "CallRejected",
    "Client",
    "Counters",
    "Event",
    "LocalBreaker",
    "Permit",
    "Rejected",
    "Retries",
    "Service",
    "StateChanged",
    "WSGIMiddleware",
    "repeatable",
    "request",
]
