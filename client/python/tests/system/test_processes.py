"""Processes that end at once, in all the ways in which Python starts and ends them: no outcome is lost."""

import multiprocessing
import os
import subprocess
import sys
from pathlib import Path

import breakerd
from breakerd.link import session

from ..stage import DEADLINE, PATIENCE, ROOT, Stage, wait_for
from ..windows import WIDEN, widen


def job(socket: Path, good_calls: int, leaves: bool = False) -> None:
    """Some good calls and a failure, which is the last that this process does."""
    widen()
    # A failure is left to the reporting thread if that holds the connection for longer.
    session.TURN_MAX = PATIENCE
    service = breakerd.Client(socket, DEADLINE).service("payments")
    for _ in range(good_calls):
        service.acquire().success()
    service.acquire().failure("http_503")
    if leaves:
        os._exit(0)


class Processes(Stage):
    """One agent, and jobs."""

    def test_jobs_of_multiprocessing_tell_how_they_went(self) -> None:
        for start in ("fork", "spawn", "forkserver"):
            agent = self.agent()
            context = multiprocessing.get_context(start)
            for good_calls in (0, 1, 50):
                process = context.Process(target=job, args=(agent.socket, good_calls))
                process.start()
                process.join()
                self.assertEqual(process.exitcode, 0)
            window = agent.counted("payments", 54)["window"]
            self.assertEqual((window["total"], window["failed"]), (54, 3), start)

    def test_a_pool_that_is_terminated_has_told_its_failures(self) -> None:
        agent = self.agent()
        with multiprocessing.get_context("fork").Pool(2) as pool:
            pool.starmap(job, [(agent.socket, 0)] * 8)
        self.assertEqual(agent.counted("payments", 8)["window"]["failed"], 8)

    def test_a_failure_is_told_even_if_the_process_leaves_without_a_word(self) -> None:
        agent = self.agent()
        inherited = self.client(agent)
        self.by_page(inherited.service("other"))
        for _ in range(5):
            process = multiprocessing.get_context("fork").Process(target=job, args=(agent.socket, 3, True))
            process.start()
            process.join()
        wait_for("the failures", lambda: agent.service("payments")["window"]["failed"] == 5)

    def test_programs_may_call_while_they_end(self) -> None:
        agent = self.agent()
        program = (
            "import atexit, sys, threading\n"
            "def last():\n"
            "    for _ in range(3): service.acquire().failure('http_503')\n"
            "atexit.register(last)\n"  # Before that of breakerd, and so run after it.
            f"{WIDEN}import breakerd\n"
            "service = breakerd.Client(sys.argv[1], PATIENCE).service('payments')\n"
            "thread = threading.Thread(target=lambda: service.acquire().success(), daemon=True)\n"
            "thread.start()\n"
            "thread.join()"
        )
        ended = subprocess.run([sys.executable, "-c", program, agent.socket], cwd=ROOT, capture_output=True, text=True)
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        self.assertEqual(agent.counted("payments", 4)["window"]["failed"], 3)

    def test_calls_of_a_killed_worker_are_heard_of(self) -> None:
        agent = self.agent("recovery_timeout: 10m")
        program = (
            f"{WIDEN}import sys, time, breakerd\n"
            "from breakerd.call import page\n"
            "from breakerd.link import tallies\n"
            "page.MOMENT, tallies.WAITING_MIN = 10**7, 6 * 10**8\n"
            "client = breakerd.Client(sys.argv[1], PATIENCE)\n"
            "service = client.service('payments')\n"
            "while service.placed is None: service.acquire().success()\n"
            "hanging = [service.acquire() for _ in range(10)]\n"
            "while not client._session._tallies._waiting or client._session._owed: time.sleep(0.001)\n"
            "print('told', flush=True)\n"
            "sys.stdin.read()"
        )
        command = [sys.executable, "-c", program, agent.socket]
        with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
            assert worker.stdout
            self.assertEqual(worker.stdout.readline(), b"told\n")
            worker.kill()
        wait_for("the breaker to open", lambda: agent.service("payments")["state"] == "open")
