"""The cases that bound rates, shares or times. They need an otherwise idle machine."""

from trial import Case

from measurement import broken, busy, healthy, sick, streams


def cases() -> list[Case]:
    return [case for group in (healthy, sick, streams, broken, busy) for case in group.cases()]
