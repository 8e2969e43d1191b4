"""The library's own waits for the agent are long enough for a burst of calls."""

from ..stage import Measurement
from ..system.test_load import Bursts


class Load(Bursts, Measurement):
    pass
