"""Sends the same requests through each client, with and without `balance`, and counts those that are served."""

import random
import sys
import time
from collections import defaultdict
from functools import partial
from itertools import product

from hosts import DOMAIN, HOSTS, ROOT, InvalidRun, Site, wait_for
from troubles import DURATION, TROUBLES, Deployment, Events

PYTHON = [sys.executable, str(ROOT / "agent/benches/pods/caller.py")]
REQWEST = ROOT / "agent/benches/reqwest"
CLIENTS = {
    "go": ["GODEBUG=http2client=0", "./caller"],
    "go-http2": ["./caller"],
    "requests": [*PYTHON, "requests"],
    "httpx": [*PYTHON, "httpx"],
    "httpx-async-http2": PYTHON,
    "node": ["node", str(ROOT / "client/node/bench/caller.mjs")],
    "reqwest": [str(REQWEST / "target/release/pods"), "http1"],
    "reqwest-http2": [str(REQWEST / "target/release/pods"), "http2"],
}
# The agents of each variant, and the caller's argument.
VARIANTS = {"plain": ("cluster", "plain"), "balance": ("cluster", "balance"), "no-gossip": ("no-gossip", "balance")}

# The callers start one by one, because their first calls take much CPU time. Then all run together for `STEADY`.
WARM_UP, STEADY = 30, 10
# Longer than the callers' timeout.
AFTERMATH = 5
# The share of new pods covers this time before the end.
SETTLED = 20


def name_of(client: str, variant: str, trouble: str) -> str:
    return f"{client}-{variant}-{trouble}.{DOMAIN}"


class Measurement:
    def __init__(self, site: Site, clients: list[str], seed: int, rate: int) -> None:
        self._site, self._clients, self._seed, self._rate = site, clients, seed, rate
        self._requests: dict[str, dict[str, float]] = defaultdict(dict)

    def run(self) -> None:
        events = sorted(self._start(), key=lambda event: event[0])
        began = time.monotonic() + WARM_UP
        for at, act in events:
            time.sleep(max(0, began + at - time.monotonic()))
            act()
        time.sleep(AFTERMATH)

    def print_figures(self) -> None:
        served, by_new_pods = self._site.output("pod-*") & self._site.output("caller-*"), self._site.output("pod-new-*")
        self._check(served)
        print(f"{'requests lost in 1,000':30}" + "".join(f"{trouble:>11}" for trouble in TROUBLES) + "  share of new pods")
        for client, variant in product(self._clients, VARIANTS):
            losses = (1 - self._share(served, name_of(client, variant, trouble), 0, DURATION) for trouble in TROUBLES)
            moved = self._share(by_new_pods, name_of(client, variant, "scale-up"), DURATION - SETTLED, DURATION)
            print(f"{client:19}{variant:11}" + "".join(f"{1000 * loss:11.0f}" for loss in losses) + f"{moved:19.0%}")

    def _start(self) -> Events:
        for trouble, events_of in TROUBLES.items():
            names = [name_of(client, variant, trouble) for client, variant in product(self._clients, VARIANTS)]
            yield from events_of(Deployment(self._site, trouble, names))
        callers = list(product(HOSTS, self._clients, VARIANTS))
        for number, (host, client, variant) in enumerate(callers):
            yield from self._start_caller(client, variant, host, (WARM_UP - STEADY) * number / len(callers) - WARM_UP)

    def _start_caller(self, client: str, variant: str, host: int, start: float) -> Events:
        (agent, argument), title = VARIANTS[variant], f"caller-{client}-{variant}-{host}"
        socket = f"BREAKERD_SOCKET={self._site.folder / agent}-{host}.sock"
        urls = self._site.spawn_on(host, title, "env", socket, *CLIENTS[client], argument).stdin
        assert urls is not None
        wait_for(title, partial(self._site.output, title))
        for trouble in TROUBLES:
            name, at = name_of(client, variant, trouble), start
            arrivals = random.Random(f"{self._seed} {client} {host} {trouble}")
            while (at := at + arrivals.expovariate(self._rate)) < DURATION:
                url = f"https://{name}/{len(self._requests[name])}"
                self._requests[name][url] = at
                yield at, partial(urls.write, f"{url}\n".encode())

    def _check(self, served: set[str]) -> None:
        for name in self._requests:
            if self._share(served, name, -STEADY, -1) < 1:
                raise InvalidRun(f"{name} lost requests before its trouble")
        for agent, host in product(("cluster", "no-gossip"), HOSTS):
            if not self._site.ask(f"{agent}-{host}", "status")["services"]:
                raise InvalidRun(f"{agent}-{host} saw no calls")

    def _share(self, urls: set[str], name: str, start: float, end: float) -> float:
        sent = {url for url, at in self._requests[name].items() if start <= at < end}
        return len(sent & urls) / len(sent)
