"""gunicorn runs a copy of the library, which is then replaced. Each response describes its worker."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
import urllib.request
from pathlib import Path
from typing import Any

from breakerd.base import versions

from ..stage import PATIENCE, ROOT, wait_for

APPLICATION = """
import importlib, json, os, sys, traceback, breakerd

def application(environ, start_response):
    import breakerd_requests
    pool = "breakerd.workers" if breakerd.VERSION == "new" else "breakerd.pool"
    servers, origins = (importlib.import_module(f"{pool}.{name}") for name in ("servers", "origins"))
    modules = [module for name, module in sys.modules.copy().items() if name.startswith("breakerd")]
    start_response("200 OK", [])
    yield json.dumps({
        "pid": os.getpid(),
        "versions": sorted({module.VERSION for module in modules} | {os.environ.get("SEEN_BY_HOOK", breakerd.VERSION)}),
        "processes": servers.current().processes,
        "is_tracked": origins.is_in_request(),
        "depth": len(traceback.extract_stack()),
    }).encode()
"""
HOOKS = "from breakerd.gunicorn import nworkers_changed, post_fork\n"
OWN_HOOKS = """
import os, breakerd.gunicorn

def post_fork(server, worker):
    import breakerd_requests
    os.environ["SEEN_BY_HOOK"] = breakerd.VERSION

def nworkers_changed(server, new, old):
    breakerd.gunicorn.nworkers_changed(server, new, old)
"""
LOGGER = "from breakerd import Rejected\nfrom gunicorn.glogging import Logger\n"


class Upgrades(unittest.TestCase):
    def serve(self, configuration: str, *options: str) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home = Path(folder.name)
        for name, text in {"shop.py": APPLICATION, "gunicorn.conf.py": configuration, "logger.py": LOGGER}.items():
            (self.home / name).write_text(text)
        self.install("old")
        with socket.create_server(("127.0.0.1", 0)) as listener, (self.home / "log").open("w") as log:
            self.url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
            self.server = subprocess.Popen(
                [sys.executable, "-B", "-m", "gunicorn", "--bind", f"fd://{listener.fileno()}", *options, "shop"],
                cwd=self.home,
                env={**os.environ, "PYTHONPATH": str(self.home / "site"), "HOME": folder.name},
                stderr=log,
                pass_fds=[listener.fileno()],
                start_new_session=True,
            )
        self.addCleanup(self.server.wait)
        self.addCleanup(os.killpg, self.server.pid, signal.SIGKILL)
        wait_for("a worker", lambda: "Booting worker" in self.log())

    def install(self, version: str) -> None:
        """Each module states its version. The new one also renames a folder that the hooks import."""
        shutil.rmtree(self.home / "site", ignore_errors=True)
        for source in (path for package in versions.PACKAGES for path in (ROOT / package).rglob("*.py")):
            name, text = str(source.relative_to(ROOT)), source.read_text()
            if version == "new":
                name = name.replace("breakerd/pool/", "breakerd/workers/")
                for parent in ("breakerd.", " ..", *([" ."] if source.parent.name == "breakerd" else [])):
                    text = text.replace(f"{parent}pool ", f"{parent}workers ").replace(f"{parent}pool.", f"{parent}workers.")
            (self.home / "site" / name).parent.mkdir(parents=True, exist_ok=True)
            (self.home / "site" / name).write_text(f"{text}\nVERSION = {version!r}\n")

    def log(self) -> str:
        return (self.home / "log").read_text()

    def ask(self) -> Any:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.url, timeout=PATIENCE) as response:
            return json.load(response)

    def reload(self) -> Any:
        """Returns the first answer after the only worker has been replaced."""
        exits = self.log().count("Worker exiting")
        self.server.send_signal(signal.SIGHUP)
        wait_for("the old worker's exit", lambda: self.log().count("Worker exiting") > exits)
        return self.ask()

    def assert_runs(self, version: str, answer: Any) -> None:
        self.assertEqual((answer["versions"], answer["processes"], answer["is_tracked"]), ([version], 1, True), self.log())

    def test_a_reload_starts_the_new_version_which_knows_its_pool(self) -> None:
        for configuration, options in (HOOKS, []), (OWN_HOOKS, ["--threads=2"]):
            with self.subTest(configuration):
                self.serve(configuration, *options)
                self.assert_runs("old", self.ask())
                self.install("new")
                first, second = self.reload(), self.reload()
                self.assert_runs("new", second)
                self.assertEqual(first["depth"], second["depth"])
                self.server.send_signal(signal.SIGTTIN)
                wait_for("a larger pool", lambda pid=second["pid"]: {"pid": pid, "processes": 2}.items() <= self.ask().items())

    def test_a_library_that_the_master_uses_stays_whole(self) -> None:
        for option, reason in ("--preload", "preloaded the application"), ("--logger-class=logger.Logger", "logger.Rejected"):
            with self.subTest(option):
                self.serve(HOOKS, option)
                self.assert_runs("old", self.ask())
                self.install("new")
                self.assert_runs("old", self.reload())
                self.assertIn(reason, self.log())

    def test_a_worker_that_starts_before_the_reload_runs_one_version(self) -> None:
        self.serve(HOOKS)
        worker = self.ask()["pid"]
        shutil.rmtree(self.home / "site/breakerd/pool")
        worker = self.respawn(worker, "old")
        self.install("new")
        self.respawn(worker, "new")

    def respawn(self, worker: int, version: str) -> int:
        os.kill(worker, signal.SIGTERM)
        wait_for("the worker's exit", lambda: f"Worker exiting (pid: {worker})" in self.log())
        self.assert_runs(version, answer := self.ask())
        return int(answer["pid"])

    def test_all_packages_change_their_version_together(self) -> None:
        self.assertCountEqual(versions.PACKAGES, [path.parent.name for path in ROOT.glob("breakerd*/__init__.py")])
