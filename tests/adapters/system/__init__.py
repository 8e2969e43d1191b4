"""The cases whose results do not depend on the machine's load. README.md has the rules for writing them."""

from dataclasses import replace

from trial import Case

from system import broken, busy, healthy, queues, sick, streams

# A starved server looks like a hang or an overload, which the agent would rightly limit.
WITHOUT_LIMITS: dict[str, object] = {"adaptive_concurrency": "off"}


def cases() -> list[Case]:
    groups = (broken, streams, queues, sick, healthy, busy)  # The longest first.
    return [replace(case, policy=WITHOUT_LIMITS | dict(case.policy)) for group in groups for case in group.cases()]
