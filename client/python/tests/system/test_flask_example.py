"""The example of `agent/docs/flask.md`, with its stand-ins. `flask_postgres.py` runs it with a real database."""

import re
import unittest

from ..flask_stage import EXAMPLE, ORDER, RATES, WORKERS, FlaskStage
from ..stage import ROOT, wait_for


class Page(unittest.TestCase):
    def test_its_code_equals_the_files(self) -> None:
        blocks = re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / "../../agent/docs/flask.md").read_text())
        self.assertEqual(blocks, [(EXAMPLE / name).read_text() for name in ("shop.py", "gunicorn.conf.py")])


class WithStandIns(FlaskStage):
    def start(self, *, is_guarded: bool = True) -> None:
        self.database = self.stand_in("database")
        self.start_shop(f"postgresql://shop@127.0.0.1:{self.database.port}", is_guarded=is_guarded)

    def test_workers_stay_free_while_the_api_hangs(self) -> None:
        self.start()
        self.check_workers_stay_free(RATES, self.api.hanging)
        uses = self.host.service(f"127.0.0.1:{self.api.port}")["workers"]
        self.assertEqual({(use["source"], use["workers"]) for use in uses}, {("server", WORKERS)})

    def test_workers_stay_free_while_the_database_hangs(self) -> None:
        self.start()
        self.check_workers_stay_free(ORDER, self.database.hanging)

    def test_an_unguarded_twin_runs_out_of_workers(self) -> None:
        self.start(is_guarded=False)
        self.check_workers_run_out(RATES, self.api.hanging)

    def test_retry_after_is_the_hint_of_the_rejection(self) -> None:
        self.start()
        for path, service in {RATES: f"127.0.0.1:{self.api.port}", ORDER: "db"}.items():
            self.assertTrue(self.host.ask("force-open", service, "--for", "10m"))
            answer = wait_for("a rejection", lambda path=path: (answer := self.get(path)).status == 503 and answer)
            self.assertIn(int(answer.retry_after), range(500, 601))
            self.assertEqual(answer.body, "Try again later.")
            self.assertIn(f"calls to {service} are rejected", self.log.read_text())
