"""Constants and encoding of the agent's socket protocol, which `agent/docs/internals/socket.md` specifies."""

import io
import re
import struct
from typing import Any

Answer = tuple[Any, ...]  # The variant index, then its fields in protocol order.


class AgentFullError(ConnectionError):
    """The agent is at its connection limit."""


class AgentTooOldError(ConnectionError):
    """The agent does not speak this version of the protocol yet."""

    def __str__(self) -> str:
        return "the agent is too old"


def pack(form: str, *values: Any) -> bytes:
    """Encodes fields as bincode: `n` is an integer, bool or variant index, `t` a string; capitals may be None."""
    packed = bytearray()
    for kind, value in zip(form, values, strict=True):
        if kind.isupper():
            packed.append(value is not None)
            if value is None:
                continue
        text = value.encode() if kind in "tT" else None
        number = value if text is None else len(text)
        if number < 251:
            packed.append(number)
        else:
            tag = 251 if number < 1 << 16 else 252 if number < 1 << 32 else 253
            packed.append(tag)
            packed += int(number).to_bytes(WIDTHS[tag], "little")
        if text:
            packed += text
    return bytes(packed)


def decode(body: bytes) -> tuple[int, Answer]:
    """Returns the request id and the answer. Raises `ValueError` or `LookupError` if the message is malformed."""
    rest = io.BytesIO(body)
    question, kind = _number(rest), _number(rest)
    answer = (kind, *[_unpack_one(field, rest) for field in ANSWERS[kind]])
    if rest.read(1):
        raise ValueError("bytes after the end of the message")
    return question, answer


def decode_limits(body: bytes) -> tuple[str, int, int, tuple[int, ...]]:
    """Returns the service, its mode, its `max_concurrent`, and what earlier pools have learned. Raises like `decode`."""
    rest = io.BytesIO(body.removeprefix(POOL_MARKER))
    path, mode, max_concurrent, tag, *learned = (_unpack_one(field, rest) for field in "tnnnnnn")
    if mode not in (OFF, SHADOW, ENFORCE) or tag != 1 or rest.read(1):
        raise ValueError("malformed limits")
    return path, mode, max_concurrent, tuple(learned)


def decode_weights(body: bytes) -> Answer:
    """Returns the fields of a frame of weights. Raises like `decode`."""
    rest = io.BytesIO(body.removeprefix(WEIGHTS_MARKER))
    *fields, count = (_unpack_one(field, rest) for field in "tnnnn")
    instances = [[_unpack_one(field, rest) for field in "tnnn"] for _ in range(count)]
    has_more = _unpack_one("n", rest)
    if rest.read(1):
        raise ValueError("bytes after the end of the weights")
    return (*fields, instances, has_more)


def _unpack_one(kind: str, rest: io.BytesIO) -> Any:
    if kind == "n":
        return _number(rest)
    if kind.isupper():
        return _unpack_one(kind.lower(), rest) if _number(rest) else None
    if kind == "j":
        return [_unpack_one("n", rest) for _ in range(JUDGEMENT_FIELDS)]
    if kind == "s":
        return _first_state(rest)
    number = _number(rest)
    if kind == "a":
        return (number, *(_unpack_one(field, rest) for field in ANSWERS[number]))
    if kind == "r":
        strategy, fields = RULES[number]
        return (strategy, *(_unpack_one(field, rest) for field in fields))
    if kind == "l":
        return [_unpack_one("t", rest) for _ in range(number)]
    if kind == "v":
        return [_unpack_one(field, rest) for field in VERDICTS[number]]
    return _exactly(number, rest).decode()


def _number(rest: io.BytesIO) -> int:
    if not (first := rest.read(1)):
        raise ValueError("the message is truncated")
    return first[0] if first[0] < 251 else int.from_bytes(_exactly(WIDTHS[first[0]], rest), "little")


def _first_state(rest: io.BytesIO) -> int | None:
    """Returns the state of the first service in a status, and skips the rest."""
    for field in AGENT_STATUS:
        _unpack_one(field, rest)
    for _ in range(_unpack_one("n", rest)):
        _counter = _unpack_one("t", rest), _unpack_one("n", rest)
    _, state = (_unpack_one("t", rest), _unpack_one("n", rest)) if _unpack_one("n", rest) else (None, None)
    rest.read()
    return state


def _exactly(count: int, rest: io.BytesIO) -> bytes:
    taken = rest.read(min(count, FRAME_MAX))
    if len(taken) < count:
        raise ValueError("the message is truncated")
    return taken


class RefusedNameError(ValueError):
    """The agent does not guard a service, because its name is invalid or not listed."""


class NamespaceError(ConnectionError):
    """The namespace is invalid."""


def hello_in(namespace: str) -> bytes:
    """Returns the first bytes of a connection in a namespace, which may be empty."""
    if not (isinstance(namespace, str) and re.fullmatch(r"[\w.-]{0,63}", namespace, re.ASCII)):
        raise NamespaceError(f"invalid namespace {namespace!r}: expected 1 to 63 of A-Z a-z 0-9 . _ -")
    return NAMESPACE_HELLO + bytes([len(namespace)]) + namespace.encode() + HELLO if namespace else HELLO


def check_welcome(welcome: bytes) -> None:
    """Raises `ConnectionError` if the handshake failed."""
    magic, version, code = struct.unpack("<4sHH", welcome)
    if magic == MAGIC and code == FULL:
        raise AgentFullError("the agent has reached its connection limit")
    if magic == MAGIC and code == NO_COMMON_VERSION and version < VERSION:
        raise AgentTooOldError
    if (magic, version, code) != (MAGIC, VERSION, 0):
        raise ConnectionError(f"expected a handshake for version {VERSION}, got {welcome!r}")


VERSION = 22
CLASS_SEPARATOR = "\x1f"  # Precedes each class name after a kind.
RETRY_AFTER_PREFIX = "retry_after_ms="
LATE = ("late=1",)  # Replaces the class names of a call that counts only in totals.
LISTED_SUFFIX = "\x1flisted=1"  # After a name in `FALLBACK`, it asks for the errors that the policy lists.
POOL_MARKER = b"\xff"  # Replaces the id in a pool's report and in the limits that answer it.
ATTEMPT, QUEUE_REPORT = b"\xfd\0", b"\xfd\1"  # The marker and the variant of a message on waiting calls.
JOB_WAIT_US = 3_000_000  # A call with a longer wait is a job.
HOLD, RELEASE, BORROW = b"\xfd\2", b"\xfd\3", b"\xfd\4"  # Likewise, on the slot of an outer guard.
CHOICE, WEIGHTS_MARKER = b"\xfd\5", b"\xfd"  # A report on instances, and the agent's weights.
CONTINUED = b"\xfd\6"  # An acquire with the progress of its request.
SERVES = b"\xfd\7"  # A service that this process handles.
SECOND_ATTEMPT = b"\xfd\x08"  # The second attempt of a repeatable call.
LOOKUP, TESTING = b"\xfd\x09", b"\xfd\x0a"  # A DNS answer, and the beginning of a test.
LAG = b"\xfd\x0b"  # How late this process has just run.
CALLS_NOTE, ENDED_NOTE = b"\xfe\0", b"\xfe\1"  # The marker and the variant of a note on a request.
OFF, SHADOW, ENFORCE = range(3)  # Modes of a pool's reserve.
MAGIC, HELLO_LEN = b"BRKD", 8
HELLO = struct.pack("<4sHH", MAGIC, VERSION, VERSION)
NAMESPACE_HELLO = b"BRKD\x03\x80\x03\x80"
NO_COMMON_VERSION, FULL = 1, 2  # Codes of the agent's hello.
FRAME_MAX = 65_536
WIDTHS = {251: 2, 252: 4, 253: 8}  # First bytes of longer integers, and how many follow.

# Variant indexes, and the field formats of the answers that a client receives.
ACQUIRE, REPORT, REPORT_BATCH, CANCEL, QUERY, LOCATE, TELL_USED, TELL_WAITING, TELL_FALLBACKS = 0, 1, 2, 3, 4, 9, 10, 13, 22
STATUS, FALLBACK, INTRODUCE = 5, 11, 24
STATUS_PAGE, RULE = 4, 11
GRANTED, REJECTED, REPORTED, VERDICT, DONE, FAILED, LOCATED, DELAYED = 0, 1, 2, 3, 8, 9, 10, 22
REJECTION = "tnttnNNJ"
ANSWERS = {GRANTED: "NnnNNn", REJECTED: REJECTION, REPORTED: "nnn", VERDICT: "v", DONE: "", FAILED: "nt", LOCATED: "nnNN"}
ANSWERS[DELAYED] = "na"  # How many microseconds to wait, and the answer that holds then: `GRANTED` or `REJECTED`.
ANSWERS |= {STATUS_PAGE: "s", RULE: "r"}
AGENT_STATUS = "tTtnnnnnnnn"  # Up to its counters.
RULES = (
    ("off", ""),
    ("cached_response", "nNN"),
    ("default_value", "t"),
    ("degraded_function", ""),
    ("alternative_services", "l"),
    ("feature_off", ""),
    ("best_service", "l"),
)
VERDICTS = ("n", REJECTION)  # Allowed, refused.
JUDGEMENT_FIELDS = 11
PICK_AGENT, PICK_CLIENT = range(2)
INVALID_NAME, UNKNOWN_SERVICE, BUSY = 0, 2, 5  # Codes of `FAILED`. With the last, the agent is overloaded.
CACHED, DEFAULT, DEGRADED = range(3)  # Kinds of fallback. The last is a function.

# The agent's limits. `BATCH_MAX` outcomes fit in one message even with the longest names, kinds and class names.
NAME_MAX, KIND_MAX, BATCH_MAX, UNDER_WAY_MAX, CALL_US_MAX = 200, 64, 64, 1 << 20, 86_400_000_000
CLASSES_MAX, CLASSES_BYTES_MAX = 32, 700
ADDRESSES_PER_LOOKUP = 64
