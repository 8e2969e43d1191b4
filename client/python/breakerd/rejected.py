"""The rejection of a call."""


class Rejected(Exception):
    """Raised when a breaker or a limit rejects a call. The call was not sent.

    `code` identifies the reason, such as `failure_rate` for an open breaker, or `max_concurrent` or `rate_limited` for a
    limit. `agent/docs/troubleshooting.md` lists all codes.
    """

    _is_by_close = False  # Whether `Client.close` has ended the call's wait.
    _would_wait = False  # Whether it refuses only an attempt, where an ordinary call would wait for a worker.

    def __init__(
        self, service: str, state: str, reason: str, evidence: str, retry_after: float | None, *, code: str | None = None
    ) -> None:
        # An adapter's subclass also derives from its client's error, which takes one message.
        super().__init__(reason)
        self.args = (service, state, reason, evidence, retry_after)
        self.service = service  # The service whose breaker rejected the call: the one called, or an ancestor.
        self.state = state  # One of STATES.
        self.reason = reason  # A human-readable explanation.
        self.evidence = evidence  # One of EVIDENCE: the calls or the override behind the decision.
        self.retry_after = retry_after  # The seconds until a permit is next possible, or None if that is unknown.
        self.code = code  # Identifies the reason, such as `failure_rate` or `local_breaker`. The library always sets it.
        self.is_drill = False  # Whether a drill rejected the call, to test how this program reacts.

    def __str__(self) -> str:
        return f"calls to {self.service} are rejected: {self.reason}"


# Indexed as in the protocol and on the page. The last entry treats a newer agent's unknown state as open.
STATES = ("closed", "open", "half_open", "forced_open", "disabled", "metrics_only", "ramping", "open")
EVIDENCE = ("own", "operator", "cluster", "hearsay")
# The codes that follow from a state alone, for when the agent has not given a more specific one.
CODE_BY_STATE = {"half_open": "not_our_probe", "forced_open": "operator", "ramping": "ramping"}
WHOSE = {
    "own": "calls on this host",
    "operator": "an operator",
    "cluster": "calls on this host and its peers",
    "hearsay": "calls on other hosts",
}
