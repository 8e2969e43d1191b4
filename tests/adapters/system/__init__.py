"""The cases whose results do not depend on the machine's load. README.md has the rules for writing them."""

from dataclasses import replace

from trial import Case

from system import broken, busy, healthy, queues, sick, streams

# A starved server looks like a hang or an overload, which the agent would rightly limit. A call that outlasts the lease of its
# permit would count as a timeout.
LENIENT: dict[str, object] = {"adaptive_concurrency": "off", "half_open": {"permit_lease": "10m"}}


def cases() -> list[Case]:
    groups = (broken, streams, queues, sick, healthy, busy)  # The longest first.
    return [replace(case, policy=LENIENT | dict(case.policy)) for group in groups for case in group.cases()]
