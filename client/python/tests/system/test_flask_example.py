"""The example of `agent/docs/flask.md`, with its stand-ins. `flask_postgres.py` runs it with a real database."""

from ..flask_stage import ORDER, RATES, WORKERS, FlaskStage
from ..stage import wait_for


class WithStandIns(FlaskStage):
    def test_workers_stay_free_while_the_api_hangs(self) -> None:
        self.start_with_stand_ins()
        self.check_workers_stay_free(RATES, self.api.hanging)
        uses = self.host.service(f"127.0.0.1:{self.api.port}")["workers"]
        self.assertEqual({(use["source"], use["workers"]) for use in uses}, {("server", WORKERS)})

    def test_workers_stay_free_while_the_database_hangs(self) -> None:
        self.start_with_stand_ins()
        self.check_workers_stay_free(ORDER, self.database.hanging)

    def test_an_unguarded_twin_runs_out_of_workers(self) -> None:
        self.start_with_stand_ins(is_guarded=False)
        self.check_workers_run_out(RATES, self.api.hanging)

    def test_retry_after_is_the_hint_of_the_rejection(self) -> None:
        self.start_with_stand_ins()
        for path, service in {RATES: f"127.0.0.1:{self.api.port}", ORDER: "db"}.items():
            self.assertTrue(self.host.ask("force-open", service, "--for", "10m"))
            answer = wait_for("a rejection", lambda path=path: (answer := self.get(path)).status == 503 and answer)
            self.assertIn(int(answer.retry_after), range(500, 601))
            self.assertEqual(answer.body, "Try again later.")
            self.assertIn(f"calls to {service} are rejected", self.log.read_text())
