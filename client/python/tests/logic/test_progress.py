"""What a request records about the services that have answered it."""

import asyncio
import unittest
from unittest import mock

import breakerd
from breakerd.pool import progress
from breakerd.testing import FakeClient


def levels(client: breakerd.Client, path: str) -> int:
    """Counts a call, and returns the levels that it would send."""
    found = progress.current_request().begin(client, path).progress(path)
    return found.levels if found else 0


async def answer(*_: object) -> None:
    await asyncio.sleep(0)


class Records(unittest.TestCase):
    def setUp(self) -> None:
        self.fake = FakeClient()
        self.pay = self.fake.service("pay")

    @breakerd.request()
    def test_the_longest_prefix_of_the_same_client_counts(self) -> None:
        with breakerd.request():
            self.fake.service("a/b/c").call(int)
        self.assertEqual([levels(self.fake, name) for name in ("a/b/c/d", "a/b/x", "a", "ab")], [3, 2, 1, 0])
        self.assertEqual(levels(FakeClient(), "a"), 0)

    @breakerd.request()
    def test_the_answer_of_a_fallback_is_not_recorded(self) -> None:
        self.pay.call(self.pay.guard(lambda: 1 / 0, fallback=int, on_failure=True))
        self.assertEqual(levels(self.fake, "pay"), 0)

    @breakerd.request()
    def test_names_are_limited(self) -> None:
        for number in range(257):
            self.fake.service(str(number)).call(int)
        self.assertEqual([levels(self.fake, name) for name in ("255", "256")], [1, 0])

    @breakerd.request()
    def test_the_time_counts_from_the_first_answer(self) -> None:
        for second, expected in ((1, 1), (30, 1), (32, 0)):
            with mock.patch.object(progress, "monotonic_ns", return_value=second * 10**9):
                self.pay.call(int)
                self.assertEqual(levels(self.fake, "pay"), expected)

    def test_tasks_have_their_own_requests(self) -> None:
        @breakerd.request()
        async def serve(name: str) -> int:
            async with breakerd.request():
                await self.fake.service(name).call(answer)
            await answer()
            return levels(self.fake, "pay")

        async def main() -> list[int]:
            return await asyncio.gather(serve("pay"), serve("other"))

        self.assertEqual(asyncio.run(main()), [1, 0])

    def test_mistakes_are_refused(self) -> None:
        block = breakerd.request()
        self.assertRaises(TypeError, block, lambda: (yield))
        with block:
            self.assertRaises(RuntimeError, block.__enter__)
