"""Stand-ins for the shop's dependencies, so that the example needs no other server. See agent/docs/flask.md.

Usage: stand_ins.py api|database PORT

Each listens on 127.0.0.1, and prints its port. To make one hang, stop its process with `kill -STOP`.
"""

import struct
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import StreamRequestHandler


class Api(BaseHTTPRequestHandler):
    """Answers every request with the same rates."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(ConnectionError):  # A caller has given up during a hang.
            super().handle()

    def do_GET(self) -> None:
        body = b'{"EUR": 0.9}'
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def message(kind: bytes, body: bytes = b"") -> bytes:
    return kind + struct.pack("!i", 4 + len(body)) + body


# See https://www.postgresql.org/docs/current/protocol-message-formats.html.
TEXT_TYPE = 25
ENCRYPTION_REQUESTS = {struct.pack("!hh", 1234, code) for code in (5679, 5680)}
WELCOME = message(b"R", bytes(4)) + message(b"S", b"client_encoding\0UTF8\0")
COLUMNS = message(b"T", struct.pack("!h5sihihih", 1, b"item", 0, 0, TEXT_TYPE, -1, -1, 0))
ROWS = message(b"D", struct.pack("!hi3s", 1, 3, b"tea")) + message(b"C", b"SELECT 1\0")
READY = message(b"Z", b"I")
REPLIES = {
    b"Q": COLUMNS + ROWS + READY,  # Query
    b"P": message(b"1"),  # Parse
    b"B": message(b"2"),  # Bind
    b"D": COLUMNS,  # Describe
    b"E": ROWS,  # Execute
    b"C": message(b"3"),  # Close
    b"S": READY,  # Sync
}


class Database(StreamRequestHandler):
    """Speaks just enough of PostgreSQL's protocol to answer every statement with the same row."""

    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(ConnectionError, struct.error):  # A caller has given up during a hang.
            while self.read_body() in ENCRYPTION_REQUESTS:
                self.wfile.write(b"N")
            self.wfile.write(WELCOME + READY)
            while kind := self.rfile.read(1):
                self.read_body()
                self.wfile.write(REPLIES.get(kind, b""))

    def read_body(self) -> bytes:
        (length,) = struct.unpack("!i", self.rfile.read(4))
        return self.rfile.read(length - 4)


class Server(ThreadingHTTPServer):
    """Gives each connection a thread. Only the handler decides on the protocol."""

    request_queue_size = 128


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["api" | "database" as name, port] if port.isdecimal():
            server = Server(("127.0.0.1", int(port)), Api if name == "api" else Database)
            print(f"The {name} listens on port {server.server_port}", flush=True)
            server.serve_forever()
        case _:
            sys.exit(__doc__)
