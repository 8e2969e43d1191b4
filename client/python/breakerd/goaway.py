"""Recognizes the calls that httpx drops when a healthy server retires its HTTP/2 connection with `GOAWAY`."""

from __future__ import annotations

import functools

from .causes import attribute, frames, text_of


def is_goaway(error: BaseException) -> bool:
    """Whether an error of httpx stems from a graceful `GOAWAY`."""
    if type(error).__module__ != "httpx" or type(error).__name__ not in ERRORS:
        return False
    if (text := text_of(error)).startswith("<ConnectionTerminated"):
        # Before Python 3.11, the message has the code's name.
        return "error_code:0," in text or ".NO_ERROR," in text
    # If a response follows the frame in the same read, as from nginx, httpcore loses the frame. One call then fails with a
    # local protocol error, and the others with a lost connection. Only the state of that connection tells why.
    inner = frames(error.__cause__ or error)
    return any(_has_goaway(frame.f_locals.get("self")) for frame in inner if frame.f_globals.get("__name__") in MODULES)


def _has_goaway(connection: object) -> bool:
    """Whether the protocol's state is closed, although httpcore has not closed the connection."""
    state = functools.reduce(attribute, ("_h2_state", "state_machine", "state", "name"), connection)
    return state == "CLOSED" and attribute(attribute(connection, "_state"), "name") != "CLOSED"


ERRORS = ("LocalProtocolError", "RemoteProtocolError", "ReadError", "WriteError")
MODULES = ("httpcore._sync.http2", "httpcore._async.http2")
