"""The reserve in real servers and task queues. A call hangs until the test creates the file `release`."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from ..stage import PATIENCE, ROOT, Stage, wait_for
from ..windows import WIDEN

APPLICATION = (
    WIDEN
    + """
import asyncio, os, threading, time, breakerd
from concurrent.futures import ThreadPoolExecutor
client = breakerd.Client(deadline=PATIENCE)
pay = client.service("pay")
breakerd.pool.reserve.TASK_PATIENCE = int(PATIENCE * 1e9)

def log(word):
    with open("log", "a") as file:
        file.write(word + " ")

def hang():
    log("sent")
    while not os.path.exists("release"):
        time.sleep(0.1)

async def hang_async():
    await asyncio.to_thread(hang)

async def gather():
    await asyncio.gather(pay.call(hang_async), pay.call(hang_async))

def fan_out(calls):
    with ThreadPoolExecutor(calls) as threads:
        list(threads.map(pay.call, [hang] * calls))

def detach():
    began = threading.Event()
    threading.Thread(target=pay.call, args=[lambda: began.set() or hang()], daemon=True).start()
    began.wait()

VIEWS = {
    "warm": lambda: [pay.call(int) for _ in range(30)] and client.flush(PATIENCE),
    # From ten answers on, the agent would also reject calls once the first have hung for some seconds.
    "begin": lambda: [pay.call(int) for _ in range(9)] and client.flush(PATIENCE),
    "hang": lambda: pay.call(hang),
    "slow": lambda: pay.call(time.sleep, 1),
    "async": lambda: asyncio.run(gather()),
    "offload": lambda: fan_out(1),
    "fan-out": lambda: fan_out(20),
    "detach": detach,
}

def run(view):
    try:
        VIEWS[view]()
        log("done")
    except breakerd.Rejected as rejected:
        log(rejected.code)

def application(environ, start_response):
    run(environ["PATH_INFO"][1:])
    start_response("200 OK", [])
    return []
"""
)
HOOKS = "from breakerd.gunicorn import nworkers_changed, post_fork\ndef post_fork(server, worker): pass\n"
TASKS = """
import celery, sys, threading, time, shop
app = celery.Celery(broker="memory://", broker_transport_options={"polling_interval": 0.02})
task = app.task(shop.run)

def produce():
    task.delay("warm")
    while "done" not in open("log").read():
        time.sleep(0.02)
    for _ in range(12):
        task.delay("slow")

celery.signals.worker_ready.connect(lambda **_: threading.Thread(target=produce).start(), weak=False)
app.worker_main(["worker", "--concurrency=4", "--without-mingle", "--pool", sys.argv[1]])
"""


class Servers(Stage):
    is_adaptive = True

    def start(self, *command, listener=None):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home, self.host = Path(folder.name), self.agent()
        for name, text in {"shop.py": APPLICATION, "gunicorn.conf.py": HOOKS, "log": ""}.items():
            (self.home / name).write_text(text)
        env = {**os.environ, "BREAKERD_SOCKET": str(self.host.socket), "PYTHONPATH": str(ROOT), "HOME": folder.name}
        server = subprocess.Popen(
            [sys.executable, *command],
            cwd=self.home,
            env=env,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            pass_fds=[listener.fileno()] if listener else [],
            start_new_session=True,
        )
        self.addCleanup(server.wait)
        self.addCleanup(os.killpg, server.pid, signal.SIGKILL)

    def serve(self, program, *options):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.address, address = listener.getsockname(), f"fd://{listener.fileno()}"
            commands = {
                "gunicorn": ["-m", "gunicorn", "--bind", address, "shop"],
                "uwsgi": ["-c", "import pyuwsgi; pyuwsgi.run()", "--http-socket", address, "--module", "shop", "--master"],
            }
            self.start(*commands[program], *options, listener=listener)
        self.request("begin", done=1)

    def logged(self):
        return (self.home / "log").read_text().split()

    def request(self, view, **expected):
        before, connection = len(self.logged()), socket.create_connection(self.address, PATIENCE)
        self.addCleanup(connection.close)
        connection.sendall(f"GET /{view} HTTP/1.0\r\n\r\n".encode())
        connection.shutdown(socket.SHUT_WR)
        wait_for(view, lambda: len(self.logged()) >= before + sum(expected.values()))
        self.assertCountEqual(self.logged()[before:], [word for word, times in expected.items() for _ in range(times)], view)

    def shown(self):
        return [(use["held"], use["workers"]) for use in self.host.service("pay")["workers"] if use["source"] == "server"]

    def test_each_request_holds_one_worker_and_a_background_thread_none(self):
        for server in ("gunicorn --workers 4", "gunicorn --threads 4", "uwsgi --processes 4"):
            with self.subTest(server):
                self.serve(*server.split())
                self.request("async", sent=2)
                self.request("detach", sent=1, done=1)
                wait_for("the end of that request", lambda: self.shown() == [(1, 4)])
                self.request("fan-out", sent=20)
                self.request("offload", sent=1)
                for view in ("hang", "async", "offload"):
                    self.request(view, pool_full=1)
                (self.home / "release").touch()
                wait_for("an empty pool", lambda: self.shown() == [(0, 4)])

    def test_threads_of_all_processes_form_one_pool(self):
        self.serve("uwsgi", "--processes", "4", "--threads", "2")
        for _ in range(6):
            self.request("hang", sent=1)
        self.request("hang", pool_full=1)
        self.assertEqual(self.shown(), [(6, 8)])

    def test_a_backlog_of_slower_tasks_loses_none(self):
        for pool in ("prefork", "threads"):
            with self.subTest(pool):
                self.start("-c", TASKS, pool)
                wait_for("all tasks", lambda: len(self.logged()) == 13)
                self.assertEqual((set(self.logged()), self.shown()[0][1]), ({"done"}, 4))
