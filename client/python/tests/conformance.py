"""The Python client in the conformance suite. `tests/system/conformance/application.rs` describes the commands."""

import contextvars
import functools
import logging
import os
import queue
import sys
import threading
import time
from concurrent.futures import CancelledError
from contextlib import nullcontext, suppress

import breakerd
from breakerd.testing import FakeClient


class NotFoundError(Exception):
    status = 404


class UnpaidError(Exception):
    status = 402


class BusyError(Exception):
    status = 503


class AppError(Exception):
    pass


class DeniedError(AppError):
    pass


def act(action):
    errors = {"fail": ConnectionRefusedError, "timeout": TimeoutError, "ignored": NotFoundError, "cancelled": CancelledError}
    errors |= {"unpaid": UnpaidError, "busy": BusyError, "denied": DeniedError, "forbidden": PermissionError}
    if action in errors:
        raise errors[action]
    if action == "slow":
        time.sleep(0.2)


def call(client, names, action, is_outermost=True):
    def work():
        if len(names) > 1:
            for _ in range(2 if action == "twice" else 1):
                call(client, names[1:], action, False)
            if action == "spoil" and is_outermost:
                raise ValueError("invalid answer")
        else:
            act(action)

    def wrapping():
        try:
            work()
        except CancelledError:
            raise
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
        wait_ms = os.environ.get("CONFORMANCE_LOCAL_WAIT_MS")
        local_breaker = breakerd.LocalBreaker(wait=int(wait_ms) / 1000) if wait_ms else False
        deadline_ms = os.environ.get("CONFORMANCE_DEADLINE_MS")
        options = {"deadline": int(deadline_ms) / 1000} if deadline_ms else {}
        self.client = breakerd.Client(local_breaker=local_breaker, **options)
        self.heard = []
        self.services = {}
        self.released = threading.Event()
        self.held = []
        self.streams = []
        self.results = []

    def call(self, names, action, times):
        # An application keeps its services.
        self.services.update((name, self.client.service(name)) for name in names.split(","))
        return [describe(lambda: call(self.client, names.split(","), action)) for _ in range(int(times))][-1]

    def choose(self, name: str, instances: str, bad: str, order: str, times: str) -> str:
        service, chosen = self.client.service(name), []
        choose = service.choose_in_order if order == "ordered" else service.choose

        def work(instance: str) -> None:
            chosen.append(instance)
            act("fail" if instance in bad.split(",") else "ok")

        for _ in range(int(times)):
            try:
                with suppress(ConnectionRefusedError):
                    choose(instances.split(","), work)
            except breakerd.Rejected:
                chosen.append("rejected")
            time.sleep(0.002)
        return " ".join(chosen)

    def burst(self, name, calls):
        return self.load(name, int(calls), 1)

    def requests(self, name: str, count: str, calls: str, milliseconds: str, scope: str) -> str:
        return self.load(name, int(count), int(calls), gap=0.02, took=int(milliseconds) / 1000, is_scoped=scope == "scoped")

    def load(self, name: str, count: int, calls: int, *, gap: float = 0, took: float = 0, is_scoped: bool = False) -> str:
        """Starts requests whose calls take this time, or else last until their release. Returns how many were allowed."""
        service, decisions = self.client.service(name), queue.Queue()

        def hold() -> None:
            try:
                with service.acquire():
                    decisions.put(True)
                    time.sleep(took) if took else self.released.wait()
            except breakerd.Rejected:
                decisions.put(False)

        def serve() -> None:
            with breakerd.request() if is_scoped else nullcontext():
                others = [threading.Thread(target=contextvars.copy_context().run, args=[hold]) for _ in range(calls - 1)]
                for thread in others:
                    thread.start()
                hold()
                for thread in others:
                    thread.join()

        for _ in range(count):
            self.held.append(threading.Thread(target=serve))
            self.held[-1].start()
            if gap:
                time.sleep(gap)
        return str(sum(decisions.get() for _ in range(count * calls)))

    def release(self):
        self.released.set()
        while self.held:
            self.held.pop().join()
        self.released.clear()

    def queue(self, name, calls, wait_ms):
        service = self.client.service(name, wait=int(wait_ms) / 1000)

        def run():
            try:
                service.call(self.results.append, wait_ms)
            except breakerd.Rejected as rejected:
                self.results.append(rejected.code)

        for _ in range(int(calls)):
            threading.Thread(target=run, daemon=True).start()
            time.sleep(0.02)

    def queued(self):
        return " ".join(self.results) or "-"

    def session(self, **options):
        # Most cases do not need requests, which is slow to import.
        import requests

        from breakerd_requests import BreakerAdapter

        session = requests.Session()
        session.mount("http://", BreakerAdapter(self.client, **options))
        return session

    def get(self, url):
        session = self.session()

        def send():
            self.streams.append(session.get(url, stream=url.endswith("/stream"), timeout=20))
            return str(self.streams[-1].status_code)

        return describe(send)

    def transaction(self, name: str, failures: str) -> str | None:
        service = self.client.service(name)
        try:
            with service.acquire():
                for _ in range(int(failures)):
                    with suppress(ConnectionRefusedError, breakerd.Rejected):
                        service.call(act, "fail")
                self.client.flush()
                return service.call(lambda: "ok")
        except breakerd.Rejected as rejected:
            return rejected.code

    def drain(self, name: str, url: str) -> str:
        from requests import RequestException

        with self.session(key=lambda _: name) as session:
            try:
                list(session.get(url, stream=True, timeout=20).iter_content(None))
            except breakerd.Rejected:
                return "rejected"
            except RequestException:
                return "broken"
        return "ok"

    def retry(self, url: str, attempts: str) -> str:
        import tenacity

        session = self.session()
        retries = self.client.service(url.split("/")[2]).retries(int(attempts), backoff=0.001, max_wait=3)
        retrying = tenacity.Retrying(retry=retries.retry, wait=retries.wait)
        return describe(lambda: str(retrying(session.get, url, timeout=20).status_code))

    def fallback(self, name: str, key: str, steps: str, value: str, own: str) -> str:
        decorate = self.client.service(name).policy_fallback(
            key=lambda: key, cache="values", fallback=str if own == "own" else None
        )

        def work() -> str:
            for step in steps.split(","):
                if ":" in step:
                    with suppress(Exception):
                        self.client.service(step.partition(":")[0]).call(act, step.partition(":")[2])
                else:
                    act(step)
            return value

        def run() -> str:
            answer = decorate(work)()
            age = f" {int(answer.age * 1000)}" if answer.source == "cached" else ""
            return "own" if answer.source == "fallback" else f"{answer.source} {answer.value}{age}"

        return describe(run)

    def state(self, name: str) -> str:
        return self.client.service(name).state()

    def listen(self) -> None:
        def record(event: breakerd.Event) -> None:
            what = f"{event.old}>{event.new}" if isinstance(event, breakerd.StateChanged) else "rejected"
            self.heard.append(f"{event.service}:{what}")
            self.state(event.service)
            raise RuntimeError("a faulty listener")

        self.unlisten = self.client.listen(record)

    def events(self) -> str:
        return " ".join(self.heard.pop(0) for _ in range(len(self.heard))) or "none"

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

    def work(self, callers: str, kind: str, *steps: str) -> None:
        from .workload import Workload

        self.workload = Workload(self.client, int(callers), kind == "cancellable", list(steps))

    def progress(self) -> str:
        return self.workload.progress()

    def proceed(self) -> None:
        self.workload.gate.set_result(None)

    def cancel(self) -> None:
        self.workload.cancel()

    def close_client(self) -> None:
        self.client.close()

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
