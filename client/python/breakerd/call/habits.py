"""What a process learns about the streams of one name. `tests/data/stream_habits.json` has the rules.

It is pure: times are seconds since any fixed moment, and a wait is the time that the program has spent in a read.
"""

PROMPT_WAIT, PATIENCE_MIN, SILENCE_MIN, MEMORY = 5.0, 0.5, 1.0, 3600.0  # Seconds.
PROMPT_RUN, RUN_AFTER_LATE = 5, -15
ENDS_MIN, ENDS_MAX = 5, 10
FADING = 0.95  # Of the longest waits, with each stream.


class Habits:
    """Threads share it without a lock, because a lost update only delays the learning."""

    _run: int
    _ends: int
    _longest_first: float
    _longest_pause: float

    def __init__(self, now: float) -> None:
        self._forget(now)

    @property
    def is_prompt(self) -> bool:
        """Whether recent streams have sent their first data soon."""
        return self._run >= PROMPT_RUN

    @property
    def ends_by_itself(self) -> bool:
        """Whether streams usually finish, instead of being interrupted in a read."""
        return self._ends >= ENDS_MIN

    @property
    def patience(self) -> float:
        """The longest usual wait for the first data."""
        return max(2 * self._longest_first, PATIENCE_MIN)

    @property
    def long_silence(self) -> float:
        """The longest usual wait for later data."""
        return max(4 * self._longest_pause, SILENCE_MIN)

    def expire(self, now: float) -> None:
        """Forgets everything if no stream has had its first data for long."""
        if now - self._renewed_at > MEMORY:
            self._forget(now)

    def first_data(self, now: float, wait: float) -> None:
        """A stream has got its first data."""
        self.expire(now)
        self._renewed_at = now
        self._longest_pause *= FADING
        if wait <= PROMPT_WAIT:
            self._run = min(self._run + 1, PROMPT_RUN)
            self._longest_first = max(wait, FADING * self._longest_first)
        else:
            self._run = RUN_AFTER_LATE

    def quiet(self, wait: float) -> None:
        """A stream has ended without data, and has not counted as a stall."""
        if wait > PROMPT_WAIT:
            self._run = RUN_AFTER_LATE

    def pause(self, wait: float) -> None:
        """Later data or the end has arrived."""
        self._longest_pause = max(self._longest_pause, wait)

    def finished(self) -> None:
        """A stream with data has reached its end, or was closed between two reads."""
        self._ends = min(self._ends + 1, ENDS_MAX)

    def interrupted(self) -> None:
        """A caller has given up in a read, and that has not counted as a stall."""
        self._ends = max(self._ends - 1, 0)
        if not self.ends_by_itself:
            self._run = min(self._run, 0)

    def _forget(self, now: float) -> None:
        self._renewed_at = now
        self._run = self._ends = 0
        self._longest_first = self._longest_pause = 0.0
