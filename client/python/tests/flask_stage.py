"""Runs `example/` under gunicorn, with a real agent that has the default policy, and checks what its visitors see."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

from .stage import PATIENCE, ROOT, Agent, Stage, wait_for
from .windows import HOUR, WIDEN

EXAMPLE = ROOT / "example"
HOME, RATES, ORDER = "/", "/rates", "/orders/1"
BODIES = {HOME: '{"shop":"open"}', RATES: '{"EUR":0.9}', ORDER: '{"item":"tea"}'}
WORKERS = 16
RATE = 30  # Requests a second.
# What the twin has instead of each guard.
UNGUARDED = {"BreakerAdapter(client)": "requests.adapters.HTTPAdapter()", 'client.service("db/orders").acquire(), ': ""}
# What a patient shop has instead of each time limit.
PATIENT = {
    "breakerd.Client()": f"breakerd.Client(deadline={PATIENCE})",
    "timeout=(2, 10)": f"timeout={HOUR}",
    " timeout=2,": f" timeout={HOUR},",
    '"connect_timeout": 2': f'"connect_timeout": {HOUR}',
    "statement_timeout=10s": f"statement_timeout={HOUR}s",
}


class Answer(NamedTuple):
    status: int | None  # None after a timeout.
    retry_after: str | None
    body: str
    seconds: float


class StandIn(NamedTuple):
    process: subprocess.Popen[str]
    port: int

    @contextmanager
    def hanging(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGSTOP)
        # Its other threads answer until one has taken the signal.
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


class FlaskStage(Stage):
    def stand_in(self, name: str) -> StandIn:
        process = subprocess.Popen([sys.executable, EXAMPLE / "stand_ins.py", name, "0"], stdout=subprocess.PIPE, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return StandIn(process, int(process.stdout.readline().split()[-1]))

    def start_with_stand_ins(self, **options: bool) -> None:
        self.database = self.stand_in("database")
        self.start_shop(f"postgresql://shop@127.0.0.1:{self.database.port}", **options)

    def start_shop(self, database_url: str, *, is_guarded: bool = True, is_patient: bool = True) -> None:
        """Starts the example, or a twin that lacks only the guards. In a patient one, a hang lasts until the test ends it."""
        self.api, self.host = self.stand_in("api"), Agent(config="circuit_breaker: {}")
        self.addCleanup(self.host.remove)
        folder = Path(tempfile.mkdtemp(prefix="brk-py-"))
        self.addCleanup(shutil.rmtree, folder)
        shutil.copy(EXAMPLE / "gunicorn.conf.py", folder)
        source = (EXAMPLE / "shop.py").read_text()
        for guard, plain in () if is_guarded else UNGUARDED.items():
            self.assertIn(guard, source)
            source = source.replace(guard, plain)
        for limit, wide in PATIENT.items() if is_patient else ():
            source = source.replace(limit, wide)
        (folder / "shop.py").write_text(WIDEN + source if is_patient else source)

        environment = {
            "API_URL": f"http://127.0.0.1:{self.api.port}",
            "BREAKERD_SOCKET": str(self.host.socket),
            "DATABASE_URL": database_url,
            "HOME": str(folder),
            "PYTHONDONTWRITEBYTECODE": "1",
            "PYTHONPATH": str(ROOT),
        }
        self.log = folder / "log"
        with socket.create_server(("127.0.0.1", 0)) as listener, self.log.open("w") as log:
            self.address = listener.getsockname()
            command = [sys.executable, "-m", "gunicorn", "--bind", f"fd://{listener.fileno()}"]
            # One of several processes could accept a request while all its own threads hang.
            command += ["--workers=1", f"--threads={WORKERS}"] if is_patient else []
            server = subprocess.Popen(
                command, cwd=folder, env=environment, stderr=log, pass_fds=[listener.fileno()], start_new_session=True
            )
        self.addCleanup(server.wait)
        self.addCleanup(os.killpg, server.pid, signal.SIGKILL)
        for path, body in BODIES.items():
            answer = self.get(path)
            self.assertEqual((answer.status, answer.body), (200, body), self.log.read_text())

    def get(self, path: str, timeout: float = PATIENCE) -> Answer:
        began = time.monotonic()
        with closing(HTTPConnection(*self.address, timeout=timeout)) as connection:
            try:
                connection.request("GET", path)
                response = connection.getresponse()
                status, retry_after, body = response.status, response.getheader("Retry-After"), response.read().decode()
            except OSError as error:
                status, retry_after, body = None, None, repr(error)
        return Answer(status, retry_after, body.strip(), time.monotonic() - began)

    @contextmanager
    def visitors(self, path: str) -> Iterator[list[Answer]]:
        """Sends requests at a steady rate, whether or not they are answered. Yields the answers, once there are some."""
        answers: list[Answer] = []
        has_ended = threading.Event()

        def arrive() -> None:
            with ThreadPoolExecutor(max_workers=20 * RATE) as threads:
                while not has_ended.wait(1 / RATE):
                    threads.submit(lambda: answers.append(self.get(path)))

        arrivals = threading.Thread(target=arrive)
        arrivals.start()
        try:
            # The agent needs ten answers to know the usual latency.
            wait_for("normal traffic", lambda: len(answers) >= 20)
            self.assertEqual({(answer.status, answer.body) for answer in answers[:20]}, {(200, BODIES[path])})
            yield answers
        finally:
            has_ended.set()
            arrivals.join()

    def check_workers_stay_free(self, path: str, hang: Callable[[], AbstractContextManager[object]]) -> None:
        def rejections() -> list[Answer]:
            """Keeps as many requests open as would take all workers."""
            answers = [visit.result() for visit in visits if visit.done()]
            visits.extend(threads.submit(self.get, path) for _ in range(WORKERS + len(answers) - len(visits)))
            return answers

        # The agent needs ten answers to know the usual latency.
        self.assertEqual({self.get(path).body for _ in range(20)}, {BODIES[path]})
        visits: list[Future[Answer]] = []
        with ThreadPoolExecutor(WORKERS) as threads, hang():
            # These would have taken all workers three times over.
            answers = wait_for("many rejections", lambda: len(found := rejections()) >= 3 * WORKERS and found)
            for other in BODIES.keys() - {path}:
                self.assertEqual(self.get(other).body, BODIES[other])
        for answer in answers:
            self.assertRegex(f"{answer.status} {answer.retry_after}", r"^503 [1-9]\d*$")
        wait_for("the recovery", lambda: all(self.get(path).status == 200 for _ in range(2 * WORKERS)))
        self.assertEqual({path: self.get(path).body for path in BODIES}, BODIES)

    def check_workers_run_out(self, path: str, hang: Callable[[], AbstractContextManager[object]]) -> None:
        self.assertEqual({self.get(path).body for _ in range(20)}, {BODIES[path]})
        with ThreadPoolExecutor(WORKERS) as threads, hang():
            visits = [threads.submit(self.get, path) for _ in range(WORKERS)]
            wait_for("a stalled home page", lambda: "TimeoutError" in self.get(HOME, 1).body)
            self.assertFalse(any(visit.done() for visit in visits))
        self.assertEqual(self.get(HOME).status, 200)

    def check_recovery(self, answers: list[Answer]) -> None:
        answers.clear()
        wait_for("the recovery", lambda: [answer.status for answer in answers[-2 * WORKERS :]] == [200] * 2 * WORKERS)
        self.assertEqual({path: self.get(path).body for path in BODIES}, BODIES)
