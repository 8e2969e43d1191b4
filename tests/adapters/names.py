"""A DNS server. The clients use the system's resolver, because some adapters treat a program's own resolver differently."""

import asyncio
import socket
import struct
from collections import Counter
from contextlib import suppress

HEADER_BYTES, QUERY_BYTES_MAX = 12, 512
TYPE_A = b"\x00\x01"
# A pointer to the name in the question, the type, the class, a lifetime of zero, and the length of an address.
RECORD = b"\xc0\x0c" + TYPE_A + struct.pack("!HIH", 1, 0, 4)
AUTHORITATIVE_ANSWER = 0x8580


class Names:
    def __init__(self) -> None:
        self.addresses: dict[str, list[str]] = {}
        self.lookups: Counter[str] = Counter()
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._socket.bind(("127.0.0.1", 53))
        asyncio.get_running_loop().add_reader(self._socket, self._serve)

    def _serve(self) -> None:
        """asyncio's own transport takes one query in each turn of the loop, and would fall behind on a busy machine."""
        with suppress(BlockingIOError):
            while True:
                query, sender = self._socket.recvfrom(QUERY_BYTES_MAX)
                self._socket.sendto(self._answer(query), sender)

    def _answer(self, query: bytes) -> bytes:
        labels, at = [], HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        self.lookups[host := ".".join(labels)] += 1
        found = self.addresses.get(host, []) if query[at + 1 : at + 3] == TYPE_A else []
        header = query[:2] + struct.pack("!5H", AUTHORITATIVE_ANSWER, 1, len(found), 0, 0)
        records = b"".join(RECORD + socket.inet_aton(address) for address in found)
        return header + query[HEADER_BYTES : at + 5] + records
