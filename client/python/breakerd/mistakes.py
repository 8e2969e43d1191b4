"""Logs the application's mistakes, which affect only the call that makes them."""

from __future__ import annotations

import logging
from time import monotonic

INTERVAL = 60.0  # Seconds between two warnings about the same argument.
_quiet_until: dict[str, float] = {}


def warn(argument: str, value: object, instead: str) -> None:
    """Logs an unusable value at a limited rate."""
    if monotonic() >= _quiet_until.get(argument, 0):
        _quiet_until[argument] = monotonic() + INTERVAL
        logging.getLogger("breakerd").warning("invalid %s: %.300r; %s", argument, value, instead)
