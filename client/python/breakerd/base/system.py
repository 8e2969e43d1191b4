"""What differs between operating systems.

The agent needs Linux. Elsewhere `connect` always fails, so the code that serves a connection may assume Linux once it runs.
"""

import mmap
import os
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress

IS_LINUX = sys.platform == "linux"
if IS_LINUX:
    import fcntl


def default_places() -> list[tuple[str, bool]]:
    """Returns the default socket paths, each with whether another user could create it first."""
    if not IS_LINUX:
        return [(SYSTEM_SOCKET, False)]
    runtime = os.environ.get("XDG_RUNTIME_DIR", "")
    own = [SYSTEM_SOCKET] + [f"{runtime}/breakerd/agent.sock"] * os.path.isabs(runtime)
    shared = f"{os.environ.get('TMPDIR', '/tmp')}/breakerd-{os.geteuid()}/agent.sock"
    return [*((path, False) for path in own), (shared, True)]


def connect(places: list[tuple[str, bool]]) -> socket.socket:
    """Connects to the first path that has a trusted listener. Never blocks."""
    if not IS_LINUX:
        raise ConnectionError(f"this system is {sys.platform}")
    failures: list[str] = []
    kind: type[OSError] = ConnectionError
    for path, is_shared in places:
        line = socket.socket(socket.AF_UNIX)
        try:
            line.setblocking(False)
            line.connect(path)
            _, owner, _ = struct.unpack("3i", line.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
            if is_shared and owner not in (0, os.geteuid()):
                raise ConnectionError(f"its agent runs as uid {owner}, which is neither this user nor root")
            if is_shared and owner and not _is_ours(os.path.dirname(path)):
                raise ConnectionError("its directory belongs to another user")
            return line
        except OSError as error:
            line.close()
            failures.append(f"{path} ({error})")
            if isinstance(error, PermissionError):
                kind = PermissionError
    raise kind(", ".join(failures))


def _is_ours(directory: str) -> bool:
    """Returns whether this user owns the directory, which the uid alone does not prove.

    A user namespace shows all unmapped users under one uid, which may equal ours. But only the real owner and root can
    open with `O_NOATIME`, and root's uid is unambiguous.
    """
    try:
        file = os.open(directory, os.O_DIRECTORY | os.O_NOFOLLOW | os.O_NOATIME)
    except OSError:
        return False
    try:
        return os.fstat(file).st_uid == os.geteuid()
    finally:
        os.close(file)


def cannot_shrink(file: int) -> bool:
    """Returns whether a file from the agent is sealed against shrinking."""
    return bool(fcntl.fcntl(file, F_GET_SEALS) & F_SEAL_SHRINK)


def memory_wiped_by_forks() -> mmap.mmap | None:
    """Returns memory that the kernel clears in every child, or None if it cannot."""
    if not IS_LINUX:
        return None
    try:
        memory = mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE)
        memory.madvise(MADV_WIPEONFORK)
    except OSError:
        return None
    return memory


def after_fork(in_child: Callable[[], None]) -> None:
    """Registers a function with Python's hooks for forks. Windows has no forks."""
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=in_child)


def take_place(name: str, places: int, stack: ExitStack) -> bool:
    """Holds one of the places that a host's processes share, until the stack closes. Returns False if all are taken.

    A place is an abstract socket address, which the kernel frees if the process is killed. Only Linux has those, so
    there is always room elsewhere.
    """
    if not IS_LINUX:
        return True
    with suppress(OSError):
        holder = stack.enter_context(socket.socket(socket.AF_UNIX))
        for place in range(places):
            with suppress(OSError):
                holder.bind(f"\0{name}-{place}")
                return True
    return False


SYSTEM_SOCKET = "/run/breakerd/agent.sock"
MADV_WIPEONFORK = 18  # Linux 4.14. The `mmap` module does not name it.
# Linux defines these on all architectures, but `fcntl` lacks them if Python was built with old headers, as by conda.
F_GET_SEALS, F_SEAL_SHRINK = 1034, 2
