"""How fast the example of `agent/docs/flask.md` answers its visitors while one of its stand-ins hangs."""

import statistics
import time
from collections.abc import Callable
from contextlib import AbstractContextManager

from ..flask_stage import BODIES, HOME, ORDER, RATE, RATES, WORKERS, Answer, FlaskStage
from ..stage import wait_for

FAST = 0.5  # Seconds.
STALL = 3  # Seconds. A guarded hang begins with this wait for a worker.
STALLED = STALL * RATE  # The requests that arrive meanwhile.


class WithStandIns(FlaskStage):
    def measure_free_workers(self, path: str, hang: Callable[[], AbstractContextManager[object]]) -> None:
        others = [other for other in BODIES if other != path]
        with self.visitors(path) as answers:

            def rejections() -> list[Answer]:
                return [answer for answer in answers if answer.status == 503]

            def visit_others() -> bool:
                time.sleep(1 / RATE)
                visits.extend((other, self.get(other)) for other in others)
                # Those after the stall would have taken all workers three times over.
                return len(rejections()) >= STALLED + 3 * WORKERS and len(visits) >= 20

            visits: list[tuple[str, Answer]] = []
            with hang():
                wait_for("many rejections", visit_others)
            self.assertEqual({(other, answer.body) for other, answer in visits}, {(other, BODIES[other]) for other in others})
            self.assertLess(max(answer.seconds for _, answer in visits), 2 * STALL)
            self.assertLess(statistics.median(answer.seconds for _, answer in visits), FAST)
            self.assertLess(max(answer.seconds for answer in rejections()), 2 * STALL)
            self.assertLess(statistics.median(answer.seconds for answer in rejections()[STALLED:]), FAST)
            for answer in rejections():
                self.assertRegex(answer.retry_after or "", r"^[1-9]\d*$")
            self.check_recovery(answers)

    def measure_busy_workers(self, path: str, hang: Callable[[], AbstractContextManager[object]]) -> None:
        with self.visitors(path), hang():
            wait_for("a stalled home page", lambda: "TimeoutError" in self.get(HOME, STALL).body)
        self.assertEqual(self.get(HOME).status, 200)

    def test_workers_stay_free_while_the_api_hangs(self) -> None:
        self.start_with_stand_ins(is_patient=False)
        self.measure_free_workers(RATES, self.api.hanging)

    def test_workers_stay_free_while_the_database_hangs(self) -> None:
        self.start_with_stand_ins(is_patient=False)
        self.measure_free_workers(ORDER, self.database.hanging)

    def test_an_unguarded_twin_runs_out_of_workers(self) -> None:
        self.start_with_stand_ins(is_guarded=False, is_patient=False)
        self.measure_busy_workers(RATES, self.api.hanging)
