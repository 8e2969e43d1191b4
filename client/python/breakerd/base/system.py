"""Finds the agent's socket, and connects to it."""

from __future__ import annotations

import os
import socket
import struct


def default_places() -> list[tuple[str, bool]]:
    """Returns the default socket paths, each with whether another user could create it first."""
    runtime = os.environ.get("XDG_RUNTIME_DIR", "")
    own = ["/run/breakerd/agent.sock"] + [f"{runtime}/breakerd/agent.sock"] * os.path.isabs(runtime)
    shared = f"{os.environ.get('TMPDIR', '/tmp')}/breakerd-{os.geteuid()}/agent.sock"
    return [*((path, False) for path in own), (shared, True)]


def connect(places: list[tuple[str, bool]]) -> socket.socket:
    """Connects to the first path that has a trusted listener. Never blocks."""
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
