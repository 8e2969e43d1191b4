"""What the agent hears of tests and lookups."""

import socket

from breakerd.base import wire
from breakerd.link import session

from ..stage import wait_for
from .test_wait import WaitStage


class WithAgent(WaitStage):
    def setUp(self):
        self.start("")
        self.frames = self.spy("_send_frame")

    def sent(self):
        return [call.args[1][:2] for call in self.frames.call_args_list if call.args[1][:2] in (wire.LOOKUP, wire.TESTING)]

    def report(self):
        self.plain.call(str)
        self.caller._report_lookup("pay", "api:80", tuple(f"10.0.0.{n}:80" for n in range(65)))
        self.caller._report_test("pay", "10.0.0.1:80")
        self.flush(self.caller)

    def test_the_agent_accepts_lookups_and_tests(self):
        self.report()
        self.assertEqual(self.sent(), [wire.LOOKUP, wire.LOOKUP, wire.TESTING])

    def test_a_lookup_waits_for_the_hello(self):
        line = socket.socket(socket.AF_UNIX)
        line.connect(str(self.host.socket))
        early = session.Session(line, lambda **_: None)
        self.addCleanup(early.end)
        early.report_lookup("pay", "api:80", ["10.0.0.1:80"])
        wait_for("the lookup", lambda: early.poll() or self.sent())
