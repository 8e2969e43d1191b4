"""Ask the host's breakerd before a call, and report how it went.

    payments = breakerd.Client().service("payments")

    with payments.acquire():                      # raises Rejected while calls are rejected
        charge(order)                             # an exception is a failure, a time-out a time-out

    @payments.guard(fallback=charge_tomorrow)     # the same for functions and async functions
    def charge(order): ...

If the agent is missing or stopped, calls are allowed: `permit.guarded` is False, and `client.counters` counts them. While the
agent runs, its rejections and limits apply, however busy the process is. Share one client between all threads of a process.

Most calls need no request to the agent: it publishes its decisions on a page of shared memory, and a call reads one word of
that page. A background thread reports outcomes in batches. `agent/docs/internals/socket.md` specifies the socket protocol, and
`agent/docs/internals/shared-memory.md` the page. This package needs only the standard library.

The modules at this level define the public names. The folders are internal, and
`agent/docs/internals/architecture.md` describes them.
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
