"""The Python client in the conformance suite. `tests/tests/external/conformance/application.rs` describes the commands."""

import functools
import logging
import queue
import sys
import threading
import time

import requests

import breakerd
from breakerd.testing import FakeClient
from breakerd_requests import BreakerAdapter


def call(client, names, action, is_outermost=True):
    def work():
        if len(names) > 1:
            for _ in range(2 if action == "twice" else 1):
                call(client, names[1:], action, False)
            if action == "spoil" and is_outermost:
                raise ValueError("invalid answer")
        elif action in ("fail", "timeout"):
            raise ConnectionRefusedError if action == "fail" else TimeoutError
        elif action == "slow":
            time.sleep(0.2)

    def wrapping():
        try:
            work()
        except Exception as error:
            raise LookupError("the lookup failed") from error

    client.service(names[0]).call(wrapping)


def describe(run):
    try:
        return run() or "ok"
    except Exception as error:
        cause = error
        while cause is not None and not isinstance(cause, breakerd.Rejected):
            cause = cause.__cause__
        return "failed" if cause is None else f"rejected {int((cause.retry_after or 0) * 1000)} {cause}"


class Application:
    def __init__(self):
        self.client = breakerd.Client()
        self.services = {}
        self.released = threading.Event()
        self.held = []
        self.streams = []

    def call(self, names, action, times):
        # An application keeps its services.
        self.services.update((name, self.client.service(name)) for name in names.split(","))
        return [describe(lambda: call(self.client, names.split(","), action)) for _ in range(int(times))][-1]

    def burst(self, name, calls):
        service, decisions = self.client.service(name), queue.Queue()

        def hold():
            try:
                with service.acquire():
                    decisions.put(True)
                    self.released.wait()
            except breakerd.Rejected:
                decisions.put(False)

        for _ in range(int(calls)):
            self.held.append(threading.Thread(target=hold))
            self.held[-1].start()
        return str(sum(decisions.get() for _ in range(int(calls))))

    def release(self):
        self.released.set()
        while self.held:
            self.held.pop().join()
        self.released.clear()

    def get(self, url):
        session = requests.Session()
        session.mount("http://", BreakerAdapter(self.client))

        def send():
            self.streams.append(session.get(url, stream=url.endswith("/stream"), timeout=20))
            return str(self.streams[-1].status_code)

        return describe(send)

    @functools.cached_property
    def shapes(self):
        # Most cases do not need httpx, which is slow to import.
        from .shapes import Shapes

        return Shapes(self.client)

    def fan_out(self, url: str, outer: str) -> str:
        return describe(self.shapes.start(self.shapes.fan_out(url, outer == "guarded")).result)

    def detached(self, url: str) -> str:
        return describe(self.shapes.start(self.shapes.detached(url)).result)

    def hold(self, url: str, accept: str) -> None:
        self.streams.append(self.shapes.start(self.shapes.hold(url, accept)))

    def impatient(self, url: str, milliseconds: str) -> None:
        self.shapes.start(self.shapes.impatient(url, int(milliseconds) / 1000))

    def flush(self):
        return str(self.client.flush()).lower()

    def fake(self):
        self.client = FakeClient()

    def open(self, name):
        self.client.open_breaker(name)

    def close(self, name):
        self.client.close_breaker(name)

    def open_after(self, name, failures):
        self.client.open_after(name, int(failures))

    def inspect(self, name):
        return f"{','.join(outcome.result for outcome in self.client.outcomes(name))} {self.client.rejections(name)}"


if __name__ == "__main__":
    logging.basicConfig()
    application = Application()
    for line in sys.stdin:
        verb, *arguments = line.split()
        print(getattr(application, verb.replace("-", "_"))(*arguments) or "ok", flush=True)
