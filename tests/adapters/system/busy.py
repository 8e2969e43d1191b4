"""The case of a caller that is short of CPU. Its library must report its lag, so that the agent does not blame the service."""

import re
from collections.abc import Iterator
from functools import partial

from judges import within
from trial import Case, Trial

LAG = re.compile(rb"\nlag\t\d+\n|\x00\x00\x00\xfd\x0b")  # As a line, or as a frame of client/tests/golden/holds.txt.


async def work_until_late(trial: Trial) -> None:
    """Python's library takes a delay for lag only while its process works."""
    await trial.serial(2)
    with trial.throttled(share=0.5):
        await trial.until("a report of lag", lambda: bool(LAG.search(trial.overheard)), partial(trial.burst, 4, size=1 << 18))


def cases() -> Iterator[Case]:
    judge = partial(within, {"warm-up": 0})
    yield Case("short-of-cpu/lag", work_until_late, judge, has_twin=False, has_own_caller=True, is_overheard=True)
