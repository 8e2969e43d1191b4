"""The protocol, against the bytes that the Rust library writes."""

import itertools
import re
import unittest
from contextlib import suppress

from breakerd.base import wire
from breakerd.outcome import outcomes

from ..stage import ROOT


class Package(unittest.TestCase):
    """The package metadata."""

    def test_it_has_the_version_of_the_agent(self) -> None:
        workspace = (ROOT.parent.parent / "Cargo.toml").read_text()
        version = re.search(r'^version = ".+"$', workspace, re.MULTILINE)
        assert version
        self.assertIn(version[0], (ROOT / "pyproject.toml").read_text().splitlines())


class Bytes(unittest.TestCase):
    """The protocol, against the bytes that the Rust library writes. What is sent is in `client/tests/wire/samples.rs`."""

    def golden(self, file: str) -> list[tuple[str, bytes]]:
        """The names and bytes of a file of golden messages."""
        lines = (ROOT.parent / "tests" / "golden" / file).read_text().splitlines()
        return [(name, bytes.fromhex(octets)) for name, octets in map(str.split, lines)]

    def test_hellos_are_those_of_the_agent(self) -> None:
        hellos = dict(self.golden("hellos.txt"))
        self.assertEqual(hellos["client_6_to_20"][:4] + b"\x16\0\x16\0", wire.HELLO)
        wire.check_welcome(hellos["agent_welcome_6"].replace(b"\6", b"\x16"))
        self.assertRaises(wire.AgentTooOldError, wire.check_welcome, hellos["agent_no_common_version_6"])
        for refusal in ("agent_welcome_6", "agent_full", "client_1_to_515"):
            self.assertRaises(ConnectionError, wire.check_welcome, hellos[refusal])

    def test_requests_are_written_as_the_agent_reads_them(self) -> None:
        pack = wire.pack
        told = (outcomes.FAILURE, 1500, "http_503", 1)
        ended = b"".join(pack("tnNTnn", "a", outcome, None, None, 0, 1) for outcome in range(6))
        written = {
            "acquire": [pack("ntNnn", 0, "payments", None, 0, 0), pack("ntNnn", 0, "payments/1", 250_000, 1, 1)],
            "report": [pack("nnnNTn", 1, 7, 0, None, None, 0), pack("nnnNTn", 1, 2**64 - 1, *told)],
            "report_batch": [
                pack("nn", 2, 0),
                pack("nn", 2, 6) + ended,
                pack("nn", 2, 1) + pack("tnNTnn", "b", *told, 1_000_000),
                pack("nn", 2, 1) + pack("tnNTnn", "a", 6, None, None, 0, 1),
            ],
            "cancel": [pack("nn", 3, 300)],
            "locate": [pack("nt", 9, "payments")],
            "tell_used": [pack("nn", 10, 0), pack("nn", 10, 1) + pack("tnnn", "payments", 300, 7, 2)],
        }
        for name, requests in written.items():
            # Skip the four length bytes and the id, which differs for each message.
            golden = [octets[4:] for each, octets in self.golden("requests.txt") if each == name]
            self.assertEqual([body[-len(request) :] for body, request in zip(golden, requests, strict=True)], requests)
            ids = [body[: -len(request)] for body, request in zip(golden, requests, strict=True)]
            self.assertLessEqual(set(ids), {pack("n", number) for number in (7, 300, 2**32 - 1)})

    def test_answers_are_read_as_the_agent_writes_them(self) -> None:
        names = {"granted": 0, "rejected": 1, "reported": 2, "done": 8, "failed": 9, "located": 10, "delayed": 22}
        answers: dict[str, list[wire.Answer]] = {name: [] for name in names}
        for name, octets in self.golden("responses.txt"):
            self.assertEqual(len(octets), 4 + int.from_bytes(octets[:4], "little"))
            if name in names:
                answers[name].append(wire.decode(octets[4:])[1])
                for end in range(4, len(octets)):
                    self.assertRaises(ValueError, wire.decode, octets[4:end])
                self.assertRaises(ValueError, wire.decode, octets[4:] + b"\0")
        reason = ("failure_rate", "failure rate 60 % >= 50 %")
        self.assertEqual(answers["granted"][0], (0, 7, 0, 30_000, 7, 7, 1))
        self.assertEqual(answers["granted"][2], (0, None, 2, 30_000, None, None, 0))
        self.assertEqual(answers["rejected"][0], (1, "payments", 1, *reason, 0, 12_500, None, None))
        self.assertEqual(answers["rejected"][2][5:], (2, 12_500, 300, [1, 1, 256, *range(21, 28), 1]))
        self.assertEqual(answers["delayed"], [(22, 300, answers["granted"][0]), (22, 300, answers["rejected"][0])])
        self.assertEqual(answers["reported"], [(2, 1, 2, 300)])
        self.assertEqual(answers["done"], [(8,)])
        self.assertEqual(answers["failed"], [(9, code, "no") for code in range(6)])
        self.assertEqual(answers["located"], [(10, 300, 70_000, 250_000, None), (10, 0, 1, None, 1_000_000)])

    def test_rules_and_states_are_read_and_their_corruption_is_an_ordinary_error(self) -> None:
        bodies = [octets[4:] for name, octets in self.golden("responses.txt") if name in ("fallback", "status")]
        answers = [wire.decode(body)[1] for body in bodies]
        self.assertEqual({rule[0] for kind, rule in answers if kind == wire.RULE}, {name for name, _ in wire.RULES})
        self.assertIn(wire.STATUS_PAGE, dict(answers))
        for body in bodies:
            for at, octet in itertools.product(range(min(len(body), 100)), (0, 1, 250, 253, 255)):
                with suppress(ValueError, LookupError):
                    wire.decode(body[:at] + bytes([octet]) + body[at + 1 :])
