"""The rules of a pool's reserve and of the local breaker's abandoned calls, with injected time."""

import unittest
from unittest import mock

from breakerd import local
from breakerd.reserve import ALLOW, REJECT, Endpoint, Reserve, Usage
from breakerd.results import ABANDONED, SUCCESS

MS = 1_000_000


def alone(workers, own, others=0):
    return Usage(workers, own + others, own, own)


def trained(usage, **options):
    reserve, name = Reserve(**options), Endpoint()
    for _ in range(20):
        reserve.record_end(name, 0, usage, 20 * MS, is_answer=True)
    return reserve, name


class Rule(unittest.TestCase):
    def test_a_service_gets_three_workers_for_each_spare_one(self) -> None:
        for workers, others, share in ((3, 0, 2), (32, 0, 24), (200, 0, 150), (32, 24, 6), (3, 2, 1), (1, 0, 1)):
            reserve, name = trained(alone(workers, 0))
            admissions = [reserve.admit(name, 0, alone(workers, own, others)) for own in range(workers - others)]
            self.assertEqual(admissions.count(ALLOW), share)

    def test_long_calls_are_usual_if_they_began_beside_the_first_answers(self) -> None:
        for began, is_usual in ((900, True), (1100, False)):
            reserve, name = Reserve(), Endpoint()
            for now, took in [(1000, 2)] * 20 + [(began + 4000, 4000)] * 20:
                reserve.record_end(name, now * MS, alone(32, 0), took * MS, is_answer=True)
            self.assertEqual(reserve.slow() > 4000 * MS, is_usual)

    def test_calls_wait_and_are_then_rejected_except_for_trials(self) -> None:
        (reserve, name), usage, trials = trained(alone(32, 0)), alone(32, 24), []
        self.assertEqual([reserve.admit(name, ms * MS, usage) for ms in (0, 749, 750)], [750 * MS, 750 * MS, REJECT])
        for ms in range(1_000, 13_000, 100):
            if reserve.admit(name, ms * MS, usage) == ALLOW:
                reserve.record_sent(name, ms * MS)
                trials.append(ms)
        self.assertEqual(trials, [1_500, 3_000, 6_000, 12_000])

    def test_an_answer_in_time_extends_the_share(self) -> None:
        reserve, name = trained(alone(32, 0))
        self.assertTrue(reserve.record_end(name, 0, alone(32, 24), 20 * MS, is_answer=True))
        self.assertEqual([reserve.admit(name, 0, alone(32, own)) for own in (27, 28)], [ALLOW, 750 * MS])

    def test_a_batch_or_a_new_service_fills_the_pool_until_it_hangs(self) -> None:
        full = alone(4, 3)
        for reserve, name in (trained(full), (Reserve(), Endpoint())):
            self.assertEqual(reserve.admit(name, 0, full), ALLOW)
            self.assertFalse(reserve.record_end(name, 0, full, 5_000 * MS, is_answer=False))
            self.assertEqual([reserve.admit(name, 0, usage) for usage in (full, alone(4, 0, 3))], [750 * MS] * 2)

    def test_a_task_queue_rejects_only_after_ten_seconds_without_an_answer(self) -> None:
        reserve, name = trained(alone(8, 0), is_task_queue=True)
        self.assertEqual([reserve.admit(name, ms * MS, alone(8, 6)) for ms in (0, 10_000)], [10_000 * MS, REJECT])
        reserve.record_end(name, 10_000 * MS, alone(8, 5), 10_000 * MS, is_answer=True)
        self.assertEqual(reserve.admit(name, 10_000 * MS, alone(8, 7)), ALLOW)

    def test_an_abandoned_call_counts_locally_if_it_is_slow_and_none_was_answered(self) -> None:
        cases = ((0, 10, 89, False), (0, 10, 90, True), (0, 200, 399, False), (0, 900, 1_000, True), (9.5, 10, 2_000, False))
        for answered_at, answer_ms, abandoned_ms, opens in cases:
            breakers = local.LocalBreakers(local.LocalBreaker(1))
            for now, outcome, ms in ((answered_at, SUCCESS, answer_ms), (10, ABANDONED, abandoned_ms)):
                with mock.patch.object(local, "monotonic", return_value=now):
                    breakers.admit("pay")[0]((outcome, ms * 1000, None, 0, ()))
            self.assertEqual(breakers.state("pay") != "closed", opens, abandoned_ms)
