"""One client's run of a case, against a service of its own."""

import asyncio
import itertools
import math
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import urlencode

import answers
from callers import Caller
from names import Names
from pods import Layout, Pod, Service

from agent import Agent, Status

DEADLINE = 400  # Seconds. It only reports a condition that never comes true.
PATIENT = 900  # Seconds, the timeout of a call that is not meant to reach it.
POLL = 0.2  # Seconds.
OPTIONS_OF_SEND = ("upload", "source", "read", "pause", "around", "cancel")


@dataclass
class Call:
    key: str
    phase: str
    upload: int
    began: float = field(default_factory=time.monotonic)
    ended: float = math.inf
    answer: str = "unfinished"
    is_served: bool = False
    is_spared: bool = False  # Whether the case itself cuts it short, so that the twin may lose it.

    @property
    def seconds(self) -> float:
        """At least the duration that the adapter has seen."""
        return self.ended - self.began

    @property
    def is_rejected(self) -> bool:
        return self.answer.startswith("rejected")


class UnmetError(Exception):
    """A script has waited in vain."""


class Trial:
    """Both trials of a case number their calls alike. The twin has no agent."""

    def __init__(self, caller: Caller, client: str, service: Service, host: str, names: Names, agent: Agent | None) -> None:
        self._caller, self._client, self._host, self._names, self._agent = caller, client, host, names, agent
        self.service, self.is_plain = service, agent is None
        self.name = f"{host}:{service.port}"
        self.origin, self.other_origin = (
            f"{'https' if service.tls else 'http'}://{each}{self.name}" for each in ("", "other-")
        )
        self.calls: list[Call] = []
        self.errors: Counter[str] = Counter()
        self.phase = "warm-up"
        self.waiting = self.most_waiting = 0
        self.status: Status = {}  # The agent's, of the service at the end.
        self.verdicts: list[str] = []  # The agent's, at each `note_verdict`.
        self.unmet: list[str] = []  # What the script has waited for in vain.
        self.overheard = bytearray()  # What the caller has sent to the agent, if the case asks for that.
        self.is_over = False  # Set for a twin that would only keep waiting for timeouts.

    def publish(self, addresses: list[str]) -> None:
        for host in (self._host, f"other-{self._host}"):
            self._names.addresses[host] = addresses

    def lookups(self) -> int:
        return self._names.lookups[self._host]

    async def read_status(self) -> Status:
        """Waits until the agent has heard of the service."""
        assert self._agent
        async with asyncio.timeout(DEADLINE):
            while not (status := await self._agent.status(self.name)):  # noqa: ASYNC110 - another process has no event
                await asyncio.sleep(POLL)
        return status

    async def note_verdict(self) -> None:
        if not self.is_plain:
            self.verdicts.append((await self.read_status())["health"]["verdict"])

    async def is_named(self, pod: Pod) -> bool:
        """Returns whether the agent names the pod as an outlier."""
        outliers = (await self.read_status())["health"].get("reduced_instances", [])
        return any(each["instance"] == f"{pod.address}:{self.service.port}" for each in outliers)

    async def force_open(self, pod: Pod) -> None:
        if self._agent:
            await self._agent.force_open(f"{self.name}/{pod.address}:{self.service.port}")

    @contextmanager
    def throttled(self, share: float) -> Iterator[None]:
        """Leaves the caller this share of the time. It must be the trial's own."""
        throttling = asyncio.create_task(self._caller.throttle(share))
        try:
            yield
        finally:
            throttling.cancel()

    def lost(self, *phases: str) -> list[Call]:
        return [call for call in self.calls if not call.is_served and (call.phase in phases or not phases)]

    async def until(
        self,
        what: str,
        is_met: Callable[[], bool | Awaitable[bool]],
        step: Callable[[], Awaitable[object]] = lambda: asyncio.sleep(POLL),
        deadline: float = DEADLINE,
    ) -> None:
        """Repeats the step until the condition is met."""
        end = time.monotonic() + deadline
        while not (met if isinstance(met := is_met(), bool) else await met):
            if time.monotonic() >= end:
                answers = [call.answer[:100] for call in self.calls[-3:]]
                status = await self._agent.status(self.name) if self._agent else None
                raise UnmetError(f"expected {what}; the last calls ended with {answers}; the agent shows {status}")
            await step()

    async def until_status(self, what: str, is_met: Callable[[Status], bool]) -> None:
        async def is_shown() -> bool:
            return is_met(await self.read_status())

        if not self.is_plain:
            await self.until(what, is_shown)

    async def until_served(self, count: int, pause: float = 0.05, **options: Any) -> None:
        """Makes serial calls until this many in a row are served."""
        await self.serial(count, pause, **options)
        await self.until(
            f"{count} served calls in a row",
            lambda: all(call.is_served for call in self.calls[-count:]),
            lambda: self.serial(1, pause, **options),
        )

    async def hold(self, count: int, name: str, at: str = "hold", **options: Any) -> Awaitable[object]:
        """Starts calls that the server holds `at` a parameter of `answers`, and waits until it does, or one of them ends.

        The result waits for their end.
        """
        options[at] = name
        calls = [self.call(**options) for _ in range(count)]
        arrival = asyncio.create_task(self.service.holds.wait_for(name, count))
        await asyncio.wait([arrival, *calls], timeout=DEADLINE, return_when=asyncio.FIRST_COMPLETED)
        if arrival.cancel() and not any(call.done() for call in calls):
            raise UnmetError(f"expected {count} calls at once at the server")
        return asyncio.gather(*calls)

    async def release(self, name: str, *calls: Awaitable[object]) -> None:
        self.service.holds.release(name)
        await asyncio.gather(*calls)

    async def together(self, count: int, **options: Any) -> None:
        """Makes calls that all reach the server before any is answered."""
        name = f"together-{len(self.calls)}"
        await self.release(name, await self.hold(count, name, **options))

    def call(
        self, *, timeout: float = PATIENT, attempts: int = 1, is_spared: bool = False, **options: Any
    ) -> asyncio.Task[None]:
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
        call.ended = time.monotonic()
        length = answers.body_length(query) + self.service.flows.extra_bytes[call.key]
        length = length if sent.get("read") in (None, "events") else 0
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
    policy: Mapping[str, object] = field(default_factory=dict)  # The agent's, for the service.
    needs_balance: bool = False
    has_twin: bool = True  # Otherwise the judge gets the adapter's trial twice.
    mostly_waits: bool = False  # For the agent, so that many such cases can run at once.
    has_own_caller: bool = False
    is_overheard: bool = False  # Only with its own caller.
    is_extra: bool = False  # A further variant, which runs only with `--all`.


def over_both(case: Case, extra: str | None = None) -> list[Case]:
    """Returns a case for each protocol. `extra` names one that runs only with `--all`."""
    return [
        replace(
            case,
            name=f"{case.name}/{protocol}",
            layout=replace(case.layout, is_http2=protocol == "h2"),
            is_extra=case.is_extra or protocol == extra,
        )
        for protocol in ("h1", "h2")
    ]


def describe(calls: list[Call]) -> str:
    return f"{len(calls)} calls, such as {calls[0].key} ({calls[0].answer[:200]})"
