"""Ask the host's breakerd before a call, and report how it went.

    payments = breakerd.Client().service("payments")

    with payments.acquire():                      # raises Rejected while calls are refused
        charge(order)                             # an exception is a failure, a time-out a time-out

    @payments.guard(fallback=charge_tomorrow)     # the same for functions and async functions
    def charge(order): ...

If the agent is missing or slow, calls go ahead: `permit.guarded` is False, and `client.counters` counts them. Share one
client between all threads of a process. A request to the agent waits at most for the deadline, 5 ms by default.

Most calls need no request: the agent publishes its decisions on a page of shared memory, and a call reads one word of
it. A background thread reports outcomes in batches. `agent/docs/socket.md` specifies the socket protocol, and
`agent/docs/page.md` the page. This package needs only the standard library.

Applications use `client`, `service`, `permit` and `best_of`. `outcomes` classifies exceptions and answers, `answers`
tracks answers that complete after their function returns, `page` counts calls decided by the page, `session` holds the
connection, and `wire` encodes its messages.
"""

from .best_of import BestOf
from .client import Client, Counters
from .permit import Permit
from .rejected import EVIDENCE, STATES, Rejected
from .service import Service

__all__ = ["EVIDENCE", "STATES", "BestOf", "Client", "Counters", "Permit", "Rejected", "Service"]
