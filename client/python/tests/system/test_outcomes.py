"""What the exceptions of a real socket say about a service."""

import functools
import socket
import unittest
from contextlib import suppress

import breakerd
from breakerd.outcome.outcomes import (
    CANCELLED,
    TIMEOUT,
)
from breakerd.permit import Call


class Outcomes(unittest.TestCase):
    def test_the_rejection_of_an_optional_service_hides_no_failure(self) -> None:
        def optional() -> None:
            raise breakerd.Rejected("cache", "open", "", "own", None)

        line, other = socket.socketpair()
        line.settimeout(0.001)
        hang = functools.partial(line.recv, 1)
        calls: list[Call] = []
        with line, other:
            for first, second in ((optional, hang), (hang, optional), ({}.popitem, optional)):
                with suppress(Exception), breakerd.Permit(calls.append):
                    try:
                        first()
                    except Exception:
                        second()
        self.assertEqual([call[0] for call in calls], [TIMEOUT, TIMEOUT, CANCELLED])
