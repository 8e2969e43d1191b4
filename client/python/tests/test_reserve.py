"""The rules of a pool's reserve and of the local breaker's abandoned calls, with injected time."""

import unittest
from unittest import mock

from breakerd import local
from breakerd.reserve import ALLOW, REJECT, Reserve, Usage
from breakerd.results import ABANDONED, SUCCESS

MS = 1_000_000


def trained(usage: Usage) -> Reserve:
    reserve = Reserve()
    for _ in range(20):
        reserve.record_end(0, usage, 20 * MS, is_answer=True)
    return reserve


class Rule(unittest.TestCase):
    def test_a_service_gets_three_workers_for_each_spare_one(self) -> None:
        for workers, others, share in ((3, 0, 2), (32, 0, 24), (200, 0, 150), (32, 24, 6), (3, 2, 1), (1, 0, 200)):
            reserve = trained(Usage(workers, 0, 0))
            self.assertEqual([reserve.admit(0, Usage(workers, others + own, own)) for own in range(200)].count(ALLOW), share)

    def test_calls_wait_and_are_then_rejected_except_for_trials(self) -> None:
        reserve, usage, trials = trained(Usage(32, 0, 0)), Usage(32, 24, 24), []
        self.assertEqual([reserve.admit(ms * MS, usage) for ms in (0, 749, 750)], [750 * MS, 750 * MS, REJECT])
        for ms in range(1_000, 13_000, 100):
            if reserve.admit(ms * MS, usage) == ALLOW:
                reserve.record_sent(ms * MS)
                trials.append(ms)
        self.assertEqual(trials, [1_500, 3_000, 6_000, 12_000])

    def test_an_answer_in_time_extends_the_share(self) -> None:
        reserve = trained(Usage(32, 0, 0))
        self.assertTrue(reserve.record_end(0, Usage(32, 24, 24), 20 * MS, is_answer=True))
        self.assertEqual([reserve.admit(0, Usage(32, own, own)) for own in (27, 28)], [ALLOW, 750 * MS])

    def test_a_batch_or_a_new_service_fills_the_pool_until_it_hangs(self) -> None:
        full = Usage(4, 3, 3)
        for reserve in (trained(full), Reserve()):
            self.assertEqual(reserve.admit(0, full), ALLOW)
            self.assertFalse(reserve.record_end(0, full, 5_000 * MS, is_answer=False))
            self.assertEqual([reserve.admit(0, usage) for usage in (full, Usage(4, 3, 0))], [750 * MS] * 2)

    def test_an_abandoned_call_counts_locally_if_it_is_slow_and_none_was_answered(self) -> None:
        cases = ((0, 10, 89, False), (0, 10, 90, True), (0, 200, 399, False), (0, 900, 1_000, True), (9.5, 10, 2_000, False))
        for answered_at, answer_ms, abandoned_ms, opens in cases:
            breakers = local.LocalBreakers(local.LocalBreaker(1))
            for now, outcome, ms in ((answered_at, SUCCESS, answer_ms), (10, ABANDONED, abandoned_ms)):
                with mock.patch.object(local, "monotonic", return_value=now):
                    breakers.admit("pay")[0]((outcome, ms * 1000, None, 0, ()))
            self.assertEqual(breakers.state("pay") != "closed", opens, abandoned_ms)
