"""The judges that several groups of cases share. Each yields what is wrong with the adapter's trial, given the twin's."""

from collections.abc import Iterator

from trial import Trial, describe

from agent import counted_failures


def serves_alike(guarded: Trial, twin: Trial) -> Iterator[str]:
    if unserved := [call for call in twin.lost() if not call.is_spared]:
        yield f"the plain client lost {describe(unserved)}"
    pairs = zip(guarded.calls, twin.calls, strict=True)
    if lost := [own for own, plain in pairs if plain.is_served and not (own.is_served or own.is_spared)]:
        yield f"lost {describe(lost)}"
    sent, plain = guarded.service.requests, twin.service.requests
    if repeated := [call for call in guarded.calls if sent[call.key] > max(plain[call.key], 1)]:
        yield f"sent too often: {describe(repeated)}"


def fails_alike(guarded: Trial, twin: Trial) -> Iterator[str]:
    # The program's retries would hide these.
    if guarded.errors and not twin.errors and not guarded.lost():
        yield f"attempts failed: {dict(guarded.errors)}"


def does_no_harm(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from serves_alike(guarded, twin)
    yield from fails_alike(guarded, twin)


def blames_nothing(guarded: Trial) -> Iterator[str]:
    if failures := counted_failures(guarded.status):
        yield f"the agent counted failures: {failures}; attempts failed with {dict(guarded.errors)}"


def counts_no_failure(guarded: Trial, twin: Trial) -> Iterator[str]:
    yield from does_no_harm(guarded, twin)
    yield from blames_nothing(guarded)


def within(bounds: dict[str, int], guarded: Trial, _twin: Trial) -> Iterator[str]:
    """`bounds` has the most lost calls of each phase."""
    for phase, bound in bounds.items():
        if len(lost := guarded.lost(phase)) > bound:
            yield f"lost {describe(lost)} in the phase `{phase}`, against at most {bound}"
