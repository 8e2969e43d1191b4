"""Tells a failure of the service from an error that may be a denial, which a cache must not answer.

Both count as failures, so this decides nothing about reports. `agent/docs/libraries.md` has the rule.
"""

import re
from collections.abc import Collection, Iterable

from ..rejected import Rejected
from .causes import GROUPS_MAX, explicit_causes, members, text_of
from .codes import type_names
from .marks import mark_of
from .outcomes import FAILURES, is_interruption, is_negative, of_remote
from .results import SUCCESS


def attribution(error: BaseException, listed: Collection[str] = (), depth: int = 0) -> bool | None:
    """Returns True for the service's failure or a cancellation, False for a denial, and None if the error does not say.

    The outermost exception that says anything decides. `listed` has the names in the policy's lists.
    """
    chain = list(explicit_causes(error))
    for cause in chain:
        if (mark := mark_of(cause)) and mark.outcome:
            return mark.outcome[0] in FAILURES
        if group := members(cause):
            found = {attribution(member, listed, depth + 1) if depth < GROUPS_MAX else False for member in group}
            return found.pop() if len(found) == 1 else False
        types = _types_of(cause)
        if not DENIALS.isdisjoint(types):
            return _is_listed(types[:1], listed)
        if isinstance(cause, Rejected) or is_interruption(cause):
            return True
        if outcome := of_remote(cause):
            result, kind, _ = outcome
            if result != SUCCESS and not is_negative(result, kind):
                return True
            if kind not in VAGUE_KINDS:
                return False
        elif not NETWORK.isdisjoint(types) or ("urllib3.ResponseError" in types and RETRIED.match(text_of(cause))):
            return True
    return _is_listed((name for cause in chain for name in _types_of(cause)), listed) or None


def _types_of(error: BaseException) -> tuple[str, ...]:
    kind: type = type(error)
    return type_names(kind)


def _is_listed(types: Iterable[str], listed: Collection[str]) -> bool:
    plain = (re.sub(r".*\.|[^\w]|_", "", name).lower() for name in types)
    names = [re.sub(r"(?<=.)(error|exception)$", "", name) for name in plain]
    return any(name in listed for name in names) and not any(f"!{name}" in listed for name in names)


DENIALS = {"builtins.PermissionError", "django.PermissionDenied"}
# An ORM gives these to its own wrappers, and a view to a result that it lacks for any reason.
VAGUE_KINDS = ("misuse", "no_rows")
# The errors of a failed transfer that have no kind of their own.
NETWORK = {
    "aiohttp.ClientConnectionError",
    "aiohttp.ClientPayloadError",
    "asyncio.IncompleteReadError",
    "botocore.HTTPClientError",
    "botocore.IncompleteReadError",
    "http.BadStatusLine",
    "httpcore.NetworkError",
    "ssl.SSLError",
    "urllib3.SSLError",
}
RETRIED = re.compile(r"too many (5\d\d|429) ")  # urllib3 has only this text for the status on which it gave up.
