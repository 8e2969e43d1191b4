"""Logs the application's mistakes, which affect only the call that makes them."""

import logging
from time import monotonic

INTERVAL = 60.0  # Seconds between two warnings about the same topic.
_quiet_until: dict[str, float] = {}


def warn(argument: str, value: object, instead: str) -> None:
    """Logs an unusable value at a limited rate."""
    log(argument, "invalid %s: %.300r; %s", argument, value, instead)


def log(topic: str, message: str, *args: object) -> None:
    """Logs a warning, unless its topic has had one recently."""
    if monotonic() >= _quiet_until.get(topic, 0):
        _quiet_until[topic] = monotonic() + INTERVAL
        logging.getLogger("breakerd").warning(message, *args)
