"""How calls and reports are affected when an agent or a process goes away."""

import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from unittest import mock

import breakerd
from breakerd.base import wire
from breakerd.client import PAUSE_MIN
from breakerd.link import session

from ..stage import DEADLINE, PATIENCE, ROOT, Stage, wait_for
from ..windows import HOUR, WIDEN, impatient


class Losses(Stage):
    """Agents that stop or exit."""

    def test_an_agent_killed_and_back_costs_no_call(self) -> None:
        agent = self.agent()
        client = self.client(agent, deadline=HOUR)
        service = client.service("payments")
        self.by_page(service)
        held = service.acquire()
        agent.kill()
        wait_for("calls without a word", lambda: not service.acquire().guarded)
        for _ in range(200):
            with service.acquire() as permit:
                self.assertFalse(permit.guarded)
        self.assertLess(client.counters.connects, 50, "not every call tries to connect")
        held.failure("connect")
        wait_for("the loss to be counted", lambda: client.counters.reports_lost)
        agent.start()
        wait_for("calls to be guarded again", lambda: service.acquire().guarded)
        self.by_page(service)
        self.assertEqual(client.counters.connections, 2)

    def test_an_old_agent_is_logged_once_and_left_alone_until_it_is_upgraded(self) -> None:
        agent, received = self.agent(), []
        agent.kill()
        os.unlink(agent.socket)
        client = self.client(agent)
        service = client.service("payments")

        def refuse(listener: socket.socket) -> None:
            with suppress(OSError):
                while True:
                    with listener.accept()[0] as line, line.makefile("rb") as stream:
                        line.sendall(b"BRKD\x15\0\1\0")
                        received.append(stream.read())

        with self.assertLogs("breakerd", "WARNING") as logs:
            self.assertFalse(service.acquire().guarded)
            with socket.create_server(str(agent.socket), family=socket.AF_UNIX) as listener:
                threading.Thread(target=refuse, args=(listener,), daemon=True).start()
                began = time.monotonic()
                while len(received) < 4 and time.monotonic() - began < PATIENCE:
                    # Reading the state also connects, and logs nothing.
                    self.assertEqual(service.state(), "unknown")
                    with service.acquire() as permit:
                        self.assertFalse(permit.guarded)
                    time.sleep(0.005)
                listener.shutdown(socket.SHUT_RDWR)
        self.assertGreater(time.monotonic() - began, 3 * PAUSE_MIN)
        self.assertEqual(received[:4], [wire.HELLO] * 4)
        _, warning = logs.output
        self.assertIn("calls are allowed unguarded: the agent is too old; upgrade it to 0.2.5 or later", warning)
        agent.start()
        wait_for("calls to be guarded again", lambda: service.acquire().guarded)

    def test_an_agent_that_was_started_anew_meanwhile_guards_the_next_call(self) -> None:
        agent = self.agent()
        service = self.asking_client(agent).service("payments")
        service.acquire().success()
        agent.counted("payments", 1)
        agent.kill()
        agent.start()
        self.assertTrue(service.acquire().guarded)

    def test_an_agent_without_room_for_more_requests_is_relieved_of_its_answers(self) -> None:
        ours, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        talk = session.Session(ours, lambda **_: None)
        self.addCleanup(talk.end)
        ours.setblocking(False)
        with suppress(BlockingIOError):
            while True:
                ours.send(bytes(4096))
        talk._is_greeted = True
        answers: list[wire.Answer] = []
        question = talk._send(b"", answers.append)
        answer = wire.pack("nn", question, wire.DONE)
        theirs.sendall(struct.pack("<I", len(answer)) + answer)
        talk._hear(time.monotonic() + DEADLINE)
        self.assertEqual(answers, [(wire.DONE,)])

    def test_a_failure_of_a_service_that_was_just_dropped_as_idle_raises_nothing(self):
        ours, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        talk = session.Session(ours, lambda **_: None)
        self.addCleanup(talk.end)
        talk._is_greeted = True
        talk.tell_at_once("payments")
        self.assertFalse(talk.is_over)

    def test_agent_lost_while_confirming_failures_leaves_calls_unguarded(self):
        agent = self.agent()
        service = self.client(agent, deadline=0.5).service("payments")
        wait_for("calls by the page", lambda: service.acquire().guarded and service.placed)
        self.freeze(agent)
        with impatient():
            while service.placed:
                service.acquire().failure("connect")
            self.assertFalse(service.acquire().guarded)

    def test_an_agent_that_stands_still_costs_the_deadline_once(self) -> None:
        def is_missed() -> bool:
            permit = service.acquire()
            permit.success()
            return not permit.guarded

        agent = self.agent()
        client = self.client(agent, deadline=0.05)
        service, unheard = client.service("payments"), client.service("other")
        wait_for("calls by the page", lambda: service.acquire().guarded and service.placed)
        self.flush(client)
        self.freeze(agent)
        before = client.counters
        self.assertFalse(unheard.acquire().guarded)
        with mock.patch.object(client._session, "_set_timeout", wraps=client._session._set_timeout) as waits:
            for _ in range(100):
                self.assertFalse(unheard.acquire().guarded)
        self.assertEqual({wait.args[0] for wait in waits.call_args_list}, {0})
        self.assertEqual((client.counters.unguarded - before.unguarded, client.counters.late - before.late), (101, 101))
        with mock.patch.object(session, "BEAT_MAX", 0.1):
            wait_for("the agent to be missed", is_missed)
        agent.resume()
        wait_for("calls to be guarded again", lambda: service.acquire().guarded)
        wait_for("late grants to be given back", lambda: agent.service("other").get("in_flight", 0) == 0)

    def test_a_forked_child_has_a_connection_of_its_own(self) -> None:
        agent = self.agent()
        client = self.client(agent)
        service = client.service("payments")
        first = self.by_page(service)
        inherited = service.acquire()
        child = os.fork()
        if child == 0:
            inherited.failure("told by the parent")
            guarded = [service.acquire() for _ in range(10)]
            for each in guarded:
                each.success()
            client.close()
            os._exit(0 if all(permit.guarded for permit in guarded) and client.counters.connections == 1 else 1)
        inherited.success()
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        service.acquire().success()
        window = agent.counted("payments", first + 12)["window"]
        self.assertEqual((window["total"], window["failed"]), (first + 12, 0))
        self.assertEqual(client.counters.connections, 1)

    def test_the_last_words_of_a_program_are_heard(self) -> None:
        agent = self.agent()
        program = (
            "import breakerd, sys; service = breakerd.Client(sys.argv[1], PATIENCE).service('payments')\n"
            "for _ in range(10): service.acquire().success()\n"
            "service.acquire().failure('http_503')"
        )
        subprocess.run([sys.executable, "-c", WIDEN + program, agent.socket], cwd=ROOT, check=True)
        window = agent.counted("payments", 11)["window"]
        self.assertEqual((window["total"], window["failed"]), (11, 1))

    def test_calls_continue_after_malformed_agent_answers(self) -> None:
        welcome = b"BRKD\x16\0\0\0"
        answers = [
            b"",
            b"HTTP/1.1",
            b"BRKD\6\0\1\0",
            b"BRKD\0\0\2\0",
            welcome,
            welcome + b"\xff\xff\xff\xff",
            welcome + b"\2\0\0\0\0\7",
            welcome + b"\2\0\0\0\7\x08",
            welcome + b"\12\0\0\0" + wire.pack("nntnttnNNJ", 0, 1, "a", 99, "", "", 0, None, None, None),
        ]
        # Each client connects only once.
        self.enterContext(mock.patch.multiple("breakerd.client", PAUSE_MIN=HOUR, PAUSE_MAX=HOUR))
        folder = tempfile.TemporaryDirectory(prefix="brk-py-")
        self.addCleanup(folder.cleanup)
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(f"{folder.name}/a.sock")
            listener.listen()
            for answer in answers:
                client = breakerd.Client(f"{folder.name}/a.sock", DEADLINE)
                self.addCleanup(client.close)
                service = client.service("payments")
                asking = threading.Thread(target=lambda service=service: service.acquire().success())
                asking.start()
                line, _ = listener.accept()
                with line:
                    line.sendall(answer)
                    line.shutdown(socket.SHUT_WR)
                    asking.join(PATIENCE)
                self.assertEqual((client.counters.unguarded, client.counters.granted), (1, 0), answer)
