"""The workload of the conformance suite. `tests/system/conformance/workload.rs` describes its steps."""

import asyncio
import contextvars
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress

import tenacity

import breakerd

PAUSE = 0.005


class Workload:
    """Every other caller is a thread, unless they must be cancellable. The rest are asyncio tasks."""

    def __init__(self, client: breakerd.Client, callers: int, is_cancellable: bool, steps: list[str]) -> None:
        self.client = client
        self.lock = threading.Lock()
        self.sent = self.running = self.held = self.peak = 0
        self.results: list[str] = []
        self.gate: Future[None] = Future()
        threads = 0 if is_cancellable else callers // 2
        self.loop = asyncio.new_event_loop()
        self.tasks = [self.loop.create_task(self.call_async(steps)) for _ in range(callers - threads)]
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        for _ in range(threads):
            threading.Thread(target=self.call, args=(steps,), daemon=True).start()

    def progress(self) -> str:
        with self.lock:
            return " ".join(map(str, [self.sent, self.held, self.peak, *self.results]))

    def cancel(self) -> None:
        for task in self.tasks:
            self.loop.call_soon_threadsafe(task.cancel)

    def call(self, steps: list[str]) -> None:
        with self.recording_result():
            self.run(steps, "hold")

    async def call_async(self, steps: list[str]) -> None:
        with self.recording_result():
            await self.run_async(steps, "hold")

    def run(self, steps: list[str], action: str) -> None:
        if not steps:
            with self.query(action):
                if action == "hold":
                    self.gate.result()
                time.sleep(PAUSE)
            return
        step, *rest = steps
        match step.split(":"):
            case ["guard", name, wait_ms]:
                self.service(name, wait_ms).call(self.run, rest, action)
            case ["retry", name, wait_ms]:
                retries, actions = self.service(name, wait_ms).retries(2, backoff=PAUSE), iter(["fail", action])
                tenacity.Retrying(retry=retries.retry, wait=retries.wait)(lambda: self.run(rest, next(actions)))
            case ["repeat" | "linger" as verb, first]:
                with suppress(ConnectionRefusedError):
                    self.run(rest, first)
                time.sleep(PAUSE)
                self.run(rest if verb == "repeat" else [], action)
            case ["parallel", count]:
                with ThreadPoolExecutor(int(count)) as pool:
                    calls = [pool.submit(contextvars.copy_context().run, self.run, rest, action) for _ in range(int(count))]
                for call in calls:
                    call.result()
            case _:
                raise ValueError(step)

    async def run_async(self, steps: list[str], action: str) -> None:
        if not steps:
            with self.query(action):
                if action == "hold":
                    await asyncio.shield(asyncio.wrap_future(self.gate))
                await asyncio.sleep(PAUSE)
            return
        step, *rest = steps
        match step.split(":"):
            case ["guard", name, wait_ms]:
                await self.service(name, wait_ms).call(self.run_async, rest, action)
            case ["retry", name, wait_ms]:
                retries, actions = self.service(name, wait_ms).retries(2, backoff=PAUSE), iter(["fail", action])
                async for attempt in tenacity.AsyncRetrying(retry=retries.retry, wait=retries.wait):
                    with attempt:
                        await self.run_async(rest, next(actions))
            case ["repeat" | "linger" as verb, first]:
                with suppress(ConnectionRefusedError):
                    await self.run_async(rest, first)
                await asyncio.sleep(PAUSE)
                await self.run_async(rest if verb == "repeat" else [], action)
            case ["parallel", count]:
                calls = [self.run_async(rest, action) for _ in range(int(count))]
                for error in await asyncio.gather(*calls, return_exceptions=True):
                    if error is not None:
                        raise error
            case _:
                raise ValueError(step)

    def service(self, name: str, wait_ms: str) -> breakerd.Service:
        return self.client.service(name, wait=int(wait_ms) / 1000)

    @contextmanager
    def query(self, action: str) -> Iterator[None]:
        with self.lock:
            self.sent += 1
            self.running += 1
            self.held += action == "hold"
            self.peak = max(self.peak, self.running)
        try:
            yield
        finally:
            with self.lock:
                self.running -= 1
                self.held -= action == "hold"
        if action == "fail":
            raise ConnectionRefusedError

    @contextmanager
    def recording_result(self) -> Iterator[None]:
        try:
            yield
            result = "ok"
        except breakerd.Rejected as rejected:
            result = str(rejected.code)
        except asyncio.CancelledError:
            result = "cancelled"
        except ConnectionRefusedError:
            result = "failed"
        except Exception as error:
            result = type(error).__name__
        with self.lock:
            self.results.append(result)
