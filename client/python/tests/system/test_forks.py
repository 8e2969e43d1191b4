"""Forks that skip Python's hooks."""

import http.client
import os
import signal
import socket
import subprocess
import sys

from ..stage import PATIENCE, ROOT, Stage, wait_for
from ..windows import WIDEN

APPLICATION = (
    WIDEN
    + """
import breakerd, threading
service = breakerd.Client(deadline=PATIENCE).service("pay")
for _ in range(5):
    service.call(int)
threads = threading.active_count()

def application(_, respond):
    respond(service.guard(lambda: "200 OK", fallback=lambda: "503 Rejected")(), [("Threads", str(threads))])
    return []
"""
)

FORK_IN_C = (
    WIDEN
    + """
import breakerd, ctypes, os, sys, threading
# No thread may be waiting for the GIL at the fork, so the reporting thread is held at a gate.
sys.setswitchinterval(100)
client = breakerd.Client(sys.argv[1], PATIENCE)
service = client.service("pay")
for _ in range(10):
    service.call(int)
inherited, session, is_held = service.acquire(), client._session, threading.Event()
speaking, gate = session._speaking, threading.Event()
session._speaking = lambda wait: is_held.set() or (gate.wait() and speaking(wait))
session.wake()
is_held.wait()
session._lock.acquire()
if ctypes.PyDLL(None).fork():
    session._lock.release()
    gate.set()
    inherited.success()
    sys.exit(bool(os.wait()[1]))
# A daemon closes its descriptors, and opens others.
reused = os.dup2(1, session._line.fileno())
for _ in range(10):
    service.call(int)
inherited.failure("the parent reports this call")
os.fstat(reused)
os._exit(not client.flush(PATIENCE))
"""
)
FORK_WHILE_A_THREAD_AWAITS_THE_GIL = (
    WIDEN
    + """
import breakerd, ctypes, os, signal, sys
sys.setswitchinterval(100)
libc, client = ctypes.PyDLL(None), breakerd.Client(sys.argv[1], PATIENCE)

def threads_after_calls():
    signal.alarm(int(PATIENCE))
    for _ in range(50):
        client.service("pay").call(int)
        assert client.flush(PATIENCE)
    return len(os.listdir("/proc/self/task"))

assert threads_after_calls() == 2
client._session.wake()
libc.usleep(200_000)
for fork, threads in ((libc.fork, 1), (libc.fork, 1), (os.fork, 2)):
    if fork():
        os._exit(bool(os.wait()[1]))
    assert threads_after_calls() == threads
"""
)
WITHOUT_KERNEL_SUPPORT = """
import mmap, unittest.mock
with unittest.mock.patch("mmap.mmap", side_effect=OSError):
    import breakerd
"""


class Forks(Stage):
    def test_a_child_counts_its_own_calls(self) -> None:
        for prelude in ("", WITHOUT_KERNEL_SUPPORT):
            agent = self.agent()
            subprocess.run([sys.executable, "-c", prelude + FORK_IN_C, agent.socket], cwd=ROOT, check=True, timeout=PATIENCE)
            window = agent.counted("pay", 21)["window"]
            self.assertEqual((window["total"], window["failed"]), (21, 0))

    def test_descendants_start_no_thread_until_the_gil_is_renewed(self) -> None:
        agent = self.agent()
        command = [sys.executable, "-c", FORK_WHILE_A_THREAD_AWAITS_THE_GIL, agent.socket]
        subprocess.run(command, cwd=ROOT, check=True, timeout=PATIENCE)
        self.assertEqual(agent.counted("pay", 200)["window"]["total"], 200)

    def test_uwsgi_with_a_master(self) -> None:
        self.check_uwsgi("--master", "--threads", "2")

    def test_uwsgi_whose_first_worker_loads_the_application(self) -> None:
        self.check_uwsgi()

    def check_uwsgi(self, *flags: str) -> None:
        agent = self.agent()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            address, descriptor = listener.getsockname(), listener.fileno()
            flags += ("--enable-threads", "--processes", "2", "--http-socket", f"fd://{descriptor}", "--eval", APPLICATION)
            server = subprocess.Popen(
                [sys.executable, "-c", "import pyuwsgi; pyuwsgi.run()", *flags],
                env={**os.environ, "BREAKERD_SOCKET": str(agent.socket), "PYTHONPATH": str(ROOT)},
                pass_fds=[descriptor],
                stdin=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        self.addCleanup(server.wait)
        self.addCleanup(os.killpg, server.pid, signal.SIGKILL)

        def get() -> int:
            connection = http.client.HTTPConnection(*address, timeout=PATIENCE)
            connection.request("GET", "/")
            with connection.getresponse() as response:
                self.assertEqual(response.headers["Threads"], "1", "a thread before the fork can deadlock the workers")
                return response.status

        self.assertEqual({get() for _ in range(20)}, {200})
        self.assertEqual(agent.counted("pay", 25)["window"]["total"], 25)
        agent.ask("force-open", "pay")
        wait_for("rejections", lambda: {get() for _ in range(10)} == {503})
        agent.kill()
        wait_for("calls to be allowed", lambda: {get() for _ in range(10)} == {200})
