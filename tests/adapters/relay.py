"""Stands between a caller and the agent, to overhear what no query of the agent shows."""

import os
import socket
from contextlib import suppress
from pathlib import Path
from threading import Thread

READ_BYTES, DESCRIPTORS_MAX = 1 << 16, 8


class Relay:
    """It uses threads, because asyncio cannot pass on the descriptors of shared memory."""

    def __init__(self, path: Path, agent: Path) -> None:
        self.path, self._agent = path, agent
        self.heard = bytearray()  # From the caller.
        self._listener = socket.create_server(str(path), family=socket.AF_UNIX)
        Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            (caller, _), agent = self._listener.accept(), socket.socket(socket.AF_UNIX)
            agent.connect(str(self._agent))
            Thread(target=_copy, args=(caller, agent, self.heard), daemon=True).start()
            Thread(target=_copy, args=(agent, caller, bytearray()), daemon=True).start()


def _copy(source: socket.socket, target: socket.socket, copied: bytearray) -> None:
    with suppress(OSError):
        while (message := socket.recv_fds(source, READ_BYTES, DESCRIPTORS_MAX))[0]:
            data, descriptors, _, _ = message
            copied += data
            sent = socket.send_fds(target, [data], descriptors) if descriptors else 0
            target.sendall(data[sent:])
            for descriptor in descriptors:
                os.close(descriptor)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
