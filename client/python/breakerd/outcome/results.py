"""How a call can end, numbered as in the protocol."""

Outcome = tuple[int, str | None, int]  # How the call went, the kind of failure, whose fault it is.

SUCCESS, FAILURE, TIMEOUT, THROTTLED, IGNORED, CANCELLED, ABANDONED = range(7)
RESULTS = ("success", "failure", "timeout", "throttled", "ignored", "cancelled", "abandoned")
SERVICE, HOST = range(2)
# In their place, it marks a call that counts nowhere. It is still a failure for fallbacks, retries and outer guards.
EXCUSED = -1
POOL_TIMEOUT = "pool_timeout"  # The kind of a timeout in the caller's own connection pool.
