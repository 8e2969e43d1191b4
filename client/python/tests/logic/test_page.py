"""What the library computes from the words of a page."""

import unittest
from unittest import mock

import breakerd
from breakerd.call import page


class Page(unittest.TestCase):
    def test_exactly_the_share_goes(self) -> None:
        client = breakerd.Client("/nowhere")
        words = memoryview(bytearray(8 * 10)).cast("Q")
        session = mock.Mock()
        placed = page.Tally(client.service("payments"), session, page.Slot(words, (10, 0, 1, None, None), 0))
        for share_ppm, calls in ((350_000, 1_000), (1, 1_000_000), (999_999, 1_000)):
            went = sum(placed.draws(share_ppm) for _ in range(calls))
            self.assertAlmostEqual(went, share_ppm * calls / 1e6, delta=1)

    def test_times_are_right_where_the_clocks_are_apart(self) -> None:
        words = memoryview(bytearray(8 * 10)).cast("Q")
        now = 10**12
        self.enterContext(mock.patch.object(page, "monotonic_ns", return_value=now))
        for agents_clock in (0, now, now + 500_000_000, now + 10**15, 10**9):
            words[page.PAGE_CLOCK] = agents_clock
            words[9] = (agents_clock if abs(agents_clock - now) > 10**10 and agents_clock else now) + 24 * 10**9
            seconds = page.seconds_until(words, 8)
            self.assertEqual(seconds, 24, agents_clock)
        words[9] = 0
        self.assertIsNone(page.seconds_until(words, 8))
