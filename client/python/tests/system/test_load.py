"""A busy application or a delayed agent: refusals and limits hold, and load alone refuses nothing."""

import logging
import socket
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import breakerd
from breakerd.call import page
from breakerd.link import session

from ..stage import PATIENCE, ROOT, Stage, wait_for
from ..windows import WIDE, WIDEN

DEFAULT = 0.005


def attempt(service):
    """Returns a permit, or None if the call is refused."""
    try:
        return service.acquire()
    except breakerd.Rejected:
        return None


def burst(service, threads=40):
    """Returns the permits of threads that compute and then acquire, all at once."""
    gate = threading.Barrier(threads)

    def work(_):
        gate.wait()
        sum(range(200_000))
        return attempt(service)

    with ThreadPoolExecutor(threads) as pool:
        return [permit for permit in pool.map(work, range(threads)) if permit]


class Bursts:
    """Calls that all begin at once, with the default deadline."""

    prelude = ""  # Of the programs that it starts.
    additions = 100_000  # Of each greenlet, before its call.

    def test_the_first_burst_of_a_process_does_not_pass_an_override(self):
        agent = self.agent()
        agent.ask("force-open", "payments")
        client = self.client(agent, DEFAULT)
        self.assertEqual([len(burst(client.service(name))) for name in ("payments", "search")], [0, 40])

    def test_bursts_fill_a_cap_exactly_and_free_it_again(self):
        service = self.client(self.agent("max_concurrent: 5"), DEFAULT).service("payments")
        for _ in range(3):
            permits = burst(service)
            self.assertEqual(len(permits), 5)
            for permit in permits:
                permit.success()

    def test_greenlets_keep_a_cap(self):
        program = (
            "from gevent import monkey; monkey.patch_all()\n"
            f"{self.prelude}import sys, breakerd, gevent\n"
            "service = breakerd.Client(sys.argv[1]).service('payments')\n"
            "def attempt():\n"
            f"    sum(range({self.additions}))\n"
            "    try: return service.acquire()\n"
            "    except breakerd.Rejected: return None\n"
            "tasks = [gevent.spawn(attempt) for _ in range(200)]\n"
            "print(sum(task.get() is not None for task in tasks))"
        )
        command = [sys.executable, "-c", program, self.agent("max_concurrent: 5").socket]
        self.assertEqual(subprocess.check_output(command, cwd=ROOT, text=True, timeout=PATIENCE), "5\n")


class Load(Bursts, Stage):
    """Clients with the default deadline. A call that the agent may refuse waits for it however long it takes."""

    windows = WIDE | {"breakerd.client": {"PATIENCE": PATIENCE, "GRACE": PATIENCE}}
    prelude = WIDEN + "import breakerd; breakerd.client.GRACE = PATIENCE\n"
    additions = 10_000

    def located(self, client, path):
        service = client.service(path)
        wait_for("the slot", lambda: [attempt(service)] and service.placed)
        return service

    def while_stopped(self, agent, service):
        """Makes a call while the agent is stopped, but does not yet count as lost."""
        attempt(service)
        self.freeze(agent)
        with mock.patch("breakerd.client.GRACE", session.GRACE):
            permit = attempt(service)
        agent.resume()
        return permit

    def test_a_loop_of_failures_waits_for_an_agent_that_is_briefly_stopped(self):
        agent = self.agent("failure_threshold: 5, recovery_timeout: 10m")
        service = self.located(self.client(agent, DEFAULT), "payments")
        self.enterContext(mock.patch.object(session, "TURN_MAX", PATIENCE))
        self.freeze(agent)
        resume = threading.Timer(0.03, agent.resume)
        resume.start()
        calls = 0
        while calls < 100 and (permit := attempt(service)):
            permit.failure("connect")
            calls += 1
        resume.join()
        self.assertLessEqual(calls, 20)

    def test_only_a_possible_probe_asks_the_agent(self):
        agent = self.agent("failure_threshold: 1, recovery_timeout: 10ms, success_threshold: 1, ramp: off")
        client = self.client(agent, DEFAULT)
        service = self.located(client, "payments")
        service.acquire().failure("connect")
        wait_for("half-open", lambda: agent.service("payments")["state"] == "half_open")
        ask, overlapping = client.ask, []

        def ask_after_a_burst(*arguments):
            asked.side_effect = ask
            # An agent that learns of rejections before the request for a probe makes all calls ask.
            self.freeze(agent)
            overlapping.extend(burst(service))
            agent.resume()
            return ask(*arguments)

        with mock.patch.object(client, "ask", side_effect=ask_after_a_burst) as asked:
            probe = service.acquire()
            wait_for("the page to show the probe", lambda: not service._word() & page.SHARE)
            self.assertEqual((overlapping, burst(service), asked.call_count), ([], [], 1))
        probe.success()
        self.assertIsNotNone(attempt(service), "the next call sees the effect of the probe")

    def test_calls_inside_a_long_probe_do_not_pass_an_override(self):
        agent = self.agent("failure_threshold: 1, recovery_timeout: 10ms")
        service = self.located(self.client(agent), "payments")
        service.acquire().failure("connect")
        wait_for("half-open", lambda: agent.service("payments")["state"] == "half_open")
        with wait_for("a probe", lambda: attempt(service)):
            service.call(int)
            agent.ask("force-open", "payments")
            with mock.patch.object(page, "IDLE_MAX", 0.0):
                wait_for("the service to be idle", lambda: service.placed is None)
            self.assertRaises(breakerd.Rejected, service.call, int)

    def test_a_delayed_agent_keeps_its_cap(self):
        agent = self.agent("max_concurrent: 5")
        self.assertIsNone(self.while_stopped(agent, self.located(self.client(agent, DEFAULT), "payments")))
        wait_for("the late grant to return", lambda: agent.service("payments")["in_flight"] == 0)

    def test_a_first_call_waits_for_a_stopped_agent_that_may_refuse_it(self):
        agent = self.agent()
        agent.ask("force-open", "payments")
        client = self.client(agent, DEFAULT)
        self.located(client, "search")
        self.freeze(agent)
        resume = threading.Timer(2 * session.GRACE, agent.resume)
        resume.start()
        with mock.patch("breakerd.client.GRACE", session.GRACE):
            permit = attempt(client.service("payments"))
        resume.join()
        self.assertIsNone(permit)

    def test_a_delayed_agent_refuses_nothing_in_shadow_mode(self):
        agent = self.agent("enforce: 0%, failure_threshold: 1, recovery_timeout: 10ms")
        service = self.located(self.client(agent, DEFAULT), "payments")
        service.acquire().failure("connect")
        wait_for("half-open", lambda: agent.service("payments")["state"] == "half_open")
        self.assertEqual(len(burst(service)), 40)
        self.assertIsNotNone(self.while_stopped(agent, service))

    def test_an_idle_service_is_decided_by_the_page_that_the_client_has(self):
        agent = self.agent()
        agent.ask("force-open", "payments")
        client = self.client(agent, DEFAULT)
        service = self.located(client, "payments")
        with mock.patch.object(page, "IDLE_MAX", 0.0):
            wait_for("the service to be idle", lambda: service.placed is None)
        before = agent.service("payments")["rejected"]
        with mock.patch.object(client, "ask", side_effect=AssertionError):
            self.assertRaises(breakerd.Rejected, client.service("payments").acquire)
        wait_for("the refusal to be reported", lambda: agent.service("payments")["rejected"] > before)

    def test_outcomes_of_unguarded_calls_reach_the_next_agent(self):
        agent = self.agent()
        agent.kill()
        client = self.client(agent)
        for call in range(60):
            with client.service("payments").acquire() as permit:
                self.assertFalse(permit.guarded)
                permit.answered(503 if call < 12 or call >= 57 else 200)
        agent.start()
        wait_for("a guarded call", lambda: client.service("other").acquire().guarded)
        status = agent.counted("payments", 48)
        self.assertEqual((status["window"]["failed"], status["state"]), (3, "closed"))
        self.assertEqual(client.counters.reports_lost, 12, "successes have outdated the first failures")

    def test_a_full_agent_is_named_as_such(self):
        with tempfile.TemporaryDirectory(prefix="brk-py-") as folder, socket.socket(socket.AF_UNIX) as listener:
            listener.bind(f"{folder}/a.sock")
            listener.listen()
            service = breakerd.Client(f"{folder}/a.sock", PATIENCE).service("payments")
            with self.assertLogs("breakerd", logging.WARNING) as logs, ThreadPoolExecutor(1) as pool:
                permit = pool.submit(service.acquire)
                with listener.accept()[0] as line:
                    line.sendall(b"BRKD\0\0\2\0")
                    self.assertFalse(permit.result().guarded)
        self.assertRegex(logs.output[0], "reached its connection limit; use one client")
