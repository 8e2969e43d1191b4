"""The agent's rules for service names."""

import functools
import re

from .addresses import address_of, address_of_record
from .wire import NAME_MAX

SERVICES_MAX = 16_384  # Services about which a client remembers anything: as many as a page has.
INSTANCE_MAX = 128  # Bytes.

RESERVED = r"/*\s\0-\x1f\x7f-\x9f\ud800-\udfff"
SEGMENT = f"[^{RESERVED}]+"
NAME = re.compile(rf"{SEGMENT}(/{SEGMENT}){{0,3}}")

INVISIBLE = (
    r"[\xad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u2028-\u202e\u2060-\u206f\u2800\u3164"
    r"\ufdd0\ufe00-\ufe0f\ufeff\uffa0\ufff0-\ufffb\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0000-\U000e0fff]"
)
ARABIC = r"[\u0600-\u08ff\ufb50-\ufdff\ufe70-\ufefc\U0001e900-\U0001e95f]"
INDIC = r"[\u0900-\u109f\u1700-\u17ff\u1900-\u1cff\ua800-\uabff\U00011000-\U00011fff]"
SYMBOL = r"[\xa9\xae\u203c\u2049\u2100-\u2bff\u3030\u303d\u3297\u3299\ufe0f\U0001f000-\U0001faff]"
IDEOGRAPH = r"[\u2e80-\u9fff\uf900-\ufaff\U00020000-\U0003ffff]"
SELECTOR = r"[\ufe00-\ufe0f\U000e0100-\U000e01ef]"
# Joiners, variation selectors and tags are allowed where they change how their neighbours are rendered.
RENDERED = (
    rf"(?<={ARABIC})[\u200c\u200d]{ARABIC}|(?<={INDIC})[\u200c\u200d]|(?<={SYMBOL})\u200d{SYMBOL}"
    rf"|(?<={SYMBOL}|{IDEOGRAPH}){SELECTOR}|(?<=.){SELECTOR}\u20e3|(?<=[\u1820-\u18aa])[\u180b-\u180f]"
    r"|(?<=[\U0001f3f4\U000e0020-\U000e007e])[\U000e0020-\U000e007f]"
)


def is_well_formed(path: object) -> bool:
    """Whether the value has the form of a service name."""
    return isinstance(path, str) and bool(NAME.fullmatch(path)) and len(path.encode()) <= NAME_MAX


@functools.lru_cache(maxsize=SERVICES_MAX)
def prefixes(path: str) -> tuple[str, ...]:
    """Returns a name's parents from the top, and then the name."""
    parent = path.rpartition("/")[0]
    return (*prefixes(parent), path) if parent else (path,)


def instance_name(given: str) -> str:
    """Returns one segment with what may be shown of a list's entry. It is empty if that is nothing."""
    name = _segment(address_of(given))
    if len(name) <= INSTANCE_MAX or not (b"~" in name or _may_have_password(given)):
        return _cut(name, INSTANCE_MAX)
    # The hash keeps long addresses apart, and is the same on all hosts.
    suffix = f"~{_fnv1a(name):016x}"
    return _cut(name, INSTANCE_MAX - len(suffix)) + suffix


def is_abridged(given: str, name: str) -> bool:
    """Whether the name may omit what distinguishes two hosts. A cut can remove a character of four bytes."""
    return not name or _may_have_password(given) or len(name.encode()) > INSTANCE_MAX - 4


def _may_have_password(given: str) -> bool:
    return "@" in given or "=" in given or address_of_record(given) is not None


def _segment(address: str) -> bytes:
    return re.sub(f"[{RESERVED}]", "_", address.strip("/")).encode()


def _cut(name: bytes, length: int) -> str:
    return name[:length].decode(errors="ignore")


def _fnv1a(name: bytes) -> int:
    state = 0xCBF29CE484222325
    for byte in name:
        state = (state ^ byte) * 0x100000001B3 % 2**64
    return state


def check_form(path: str) -> None:
    """Raises `ValueError` unless the value has the form of a service name."""
    if not is_well_formed(path):
        expected = f"1 to 4 segments separated by /, without spaces or *, at most {NAME_MAX} bytes"
        raise ValueError(f"{path!r:.{NAME_MAX}} is not a valid service name: expected {expected}")


def checked(path: str) -> str:
    """Returns the name if the agent accepts it, and otherwise raises `ValueError`."""
    check_form(path)
    if not path.isascii() and (found := re.search(f"(?!{RENDERED}){INVISIBLE}", path)):
        raise ValueError(f"{path!r} is not a valid service name: it has the invisible character U+{ord(found[0]):04X}")
    return path
