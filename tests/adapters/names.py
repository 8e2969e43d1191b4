"""A DNS server. The clients use the system's resolver, because some adapters treat a program's own resolver differently."""

import asyncio
import socket
import struct
from typing import Any, cast

HEADER_BYTES = 12
TYPE_A = b"\x00\x01"
# A pointer to the name in the question, the type, the class, a lifetime of zero, and the length of an address.
RECORD = b"\xc0\x0c" + TYPE_A + struct.pack("!HIH", 1, 0, 4)
AUTHORITATIVE_ANSWER = 0x8580


class Names(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.addresses: dict[str, list[str]] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, query: bytes, sender: Any) -> None:
        labels, at = [], HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode().lower())
            at += 1 + length
        found = self.addresses.get(".".join(labels), []) if query[at + 1 : at + 3] == TYPE_A else []
        header = query[:2] + struct.pack("!5H", AUTHORITATIVE_ANSWER, 1, len(found), 0, 0)
        records = b"".join(RECORD + socket.inet_aton(address) for address in found)
        self._transport.sendto(header + query[HEADER_BYTES : at + 5] + records, sender)
