"""The latencies that stand for a run of successes."""

import unittest

from breakerd.call import page


class Samples(unittest.TestCase):
    """Latencies are sampled without bias."""

    def test_a_few_latencies_are_all_reported_in_order(self) -> None:
        reported = [(call[1], calls) for call, calls in page.sampled([3_000, 1_000, 2_000], 8)]
        self.assertEqual(reported, [(3, 1), (1, 1), (2, 1)])

    def test_slow_calls_keep_their_share_wherever_they_fall_in_a_report(self) -> None:
        for first in (0, 50, 97):
            took = [500_000_000 if first <= call < first + 3 else 10_000_000 for call in range(100)]
            reported = [entry for _ in range(5_000) for entry in page.sampled(took, 8)]
            self.assertEqual(sum(calls for _, calls in reported), 500_000)
            self.assertAlmostEqual(sum(calls for call, calls in reported if call[1] == 500_000), 15_000, delta=2_500)
