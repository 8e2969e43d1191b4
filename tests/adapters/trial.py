"""One client's run of a case, against a service of its own."""

import asyncio
import itertools
import json
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import urlencode

import answers
from callers import Caller
from pods import Layout, Pod, Service

PATIENT = 30.0  # Seconds, the timeout of a call that is not meant to reach it.
OPTIONS_OF_SEND = ("upload", "source", "read", "pause", "around", "cancel")


@dataclass
class Call:
    key: str
    phase: str
    upload: int
    began: float = field(default_factory=time.monotonic)
    answer: str = "unfinished"
    is_served: bool = False
    is_spared: bool = False  # Whether the case itself cuts it short, so that the twin may lose it.


class Operator(Protocol):
    def publish(self, host: str, addresses: list[str]) -> None: ...
    def lookups(self, host: str) -> int: ...
    async def set_policy(self, name: str, policy: Mapping[str, object]) -> None: ...
    async def breakerctl(self, *arguments: str) -> bytes: ...


class Trial:
    """Both trials of a case number their calls alike."""

    def __init__(self, caller: Caller, client: str, service: Service, host: str, operator: Operator, *, is_plain: bool) -> None:
        self._caller, self._client, self._operator, self._host = caller, client, operator, host
        self.service, self.is_plain = service, is_plain
        self.name = f"{host}:{service.port}"
        self.origin, self.other_origin = (
            f"{'https' if service.tls else 'http'}://{each}{self.name}" for each in ("", "other-")
        )
        self.calls: list[Call] = []
        self.errors: Counter[str] = Counter()
        self.phase = "warm-up"
        self.waiting = self.most_waiting = 0
        self.status: Mapping[str, Any] = {}  # The agent's, of the service at the end.
        self.verdicts: list[str] = []  # The agent's, at each `note_verdict`.
        self.unmet: list[str] = []  # What the script has waited for in vain.
        self.is_over = False  # Set for a twin that would only keep waiting for timeouts.

    def publish(self, addresses: list[str]) -> None:
        for host in (self._host, f"other-{self._host}"):
            self._operator.publish(host, addresses)

    def lookups(self) -> int:
        return self._operator.lookups(self._host)

    async def read_status(self) -> Mapping[str, Any]:
        status: Mapping[str, Any] = json.loads(await self._operator.breakerctl("status", self.name))["services"][0]
        return status

    async def note_verdict(self) -> None:
        if not self.is_plain:
            self.verdicts.append((await self.read_status())["health"]["verdict"])

    async def set_policy(self, **policy: object) -> None:
        await self._operator.set_policy(self.name, policy)

    async def is_named(self, pod: Pod) -> bool:
        """Returns whether the agent names the pod as an outlier."""
        outliers = (await self.read_status())["health"].get("reduced_instances", [])
        return any(each["instance"] == f"{pod.address}:{self.service.port}" for each in outliers)

    async def force_open(self, pod: Pod) -> None:
        await self._operator.breakerctl("force-open", f"{self.name}/{pod.address}:{self.service.port}", "--for=5m")

    @contextmanager
    def throttled(self) -> Iterator[None]:
        """Leaves the caller a tenth of the time. It must be the trial's own."""
        throttling = asyncio.create_task(self._caller.throttle())
        try:
            yield
        finally:
            throttling.cancel()

    def lost(self, *phases: str) -> list[Call]:
        return [call for call in self.calls if not call.is_served and (call.phase in phases or not phases)]

    def call(self, *, timeout: float = PATIENT, attempts: int = 1, is_spared: bool = False, **options: Any) -> Awaitable[None]:
        """Starts a call. `options` are those of the caller's `send`, and the parameters of `answers`.

        The program makes up to `attempts` while the call fails without a response. Like most, it gives up at a rejection.
        """
        self.calls.append(call := Call(str(len(self.calls)), self.phase, options.get("upload", 0), is_spared=is_spared))
        sent = {name: options.pop(name) for name in OPTIONS_OF_SEND if name in options}
        query = {"key": call.key, "service": self.name} | {name: str(value) for name, value in options.items()}
        return asyncio.create_task(self._send(call, query, sent, timeout, attempts))

    async def serial(self, count: int, pause: float = 0.05, **options: Any) -> None:
        for _ in range(count):
            if not self.is_over:
                await self.call(**options)
                await asyncio.sleep(pause)

    async def burst(self, count: int, **options: Any) -> None:
        await asyncio.gather(*[self.call(**options) for _ in range(count)])

    async def start_steadily(self, rate: float, seconds: float, *kinds: dict[str, Any]) -> Awaitable[object]:
        """Starts calls with these options in turn, whether or not earlier ones have ended. The result waits for them."""
        calls = []
        for options in itertools.islice(itertools.cycle(kinds), round(rate * seconds)):
            calls.append(self.call(**options))
            await asyncio.sleep(1 / rate)
        return asyncio.gather(*calls)

    async def steady(self, rate: float, seconds: float, **options: Any) -> None:
        await self.alternate(rate, seconds, options)

    async def alternate(self, rate: float, seconds: float, *kinds: dict[str, Any]) -> None:
        await (await self.start_steadily(rate, seconds, *kinds))

    async def _send(self, call: Call, query: answers.Query, sent: dict[str, Any], seconds: float, attempts: int) -> None:
        url = f"{self.origin}/?{urlencode(query)}"
        length = answers.body_length(query) if sent.get("read") in (None, "events") else 0
        self.waiting += 1
        self.most_waiting = max(self.most_waiting, self.waiting)
        for _ in range(attempts):
            began = time.monotonic()
            _, words = await self._caller.ask("send", client=self._client, url=url, timeout=round(seconds * 1000), **sent)
            # A client that times each phase can answer after the timeout.
            call.answer = " ".join(words) + (" late" if time.monotonic() - began > seconds else "")
            if words[0] != "failed":
                break
            self.errors[" ".join(words[1:])[:100]] += 1
        self.waiting -= 1
        call.is_served = call.answer == f"answered 200 {length}"
        if call.is_served and (received := self.service.uploads[call.key]) != call.upload:
            call.is_served, call.answer = False, f"the server got {received} of {call.upload} bytes"


# Yields what is wrong with the adapter's trial, given the twin's.
Judge = Callable[[Trial, Trial], Iterator[str]]


@dataclass(frozen=True)
class Case:
    name: str
    script: Callable[[Trial], Awaitable[None]]
    judge: Judge
    layout: Layout = field(default_factory=Layout)
    client: Mapping[str, object] = field(default_factory=dict)  # The options of the caller's `open`.
    needs_balance: bool = False
    mostly_waits: bool = False  # For the agent. Such cases run together before the others, each as its own twin.
    has_own_caller: bool = False  # It then runs after the other cases, because starting the callers would delay those.


def describe(calls: list[Call]) -> str:
    return f"{len(calls)} calls, such as {calls[0].key} ({calls[0].answer[:200]})"
