"""Open-loop load: all copies get the same requests at the same times, whether or not they answer."""

import asyncio
import math
import random
import time
from contextlib import closing
from dataclasses import dataclass

RATE = 45  # Requests a second for each copy.
DEADLINE = 3
ROUTES = ["local"] * 3 + ["database"] * 3 + ["quote", "search", "stock"]  # The last three call the API.


@dataclass(frozen=True)
class Sample:
    """Times are in seconds. Lag and latency count from when the request was due."""

    guard: str
    due: float
    lag: float
    latency: float  # Infinite without a correct answer.


async def is_answered(port: int, route: str, token: int) -> bool:
    async def fetch() -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            writer.write(f"GET /{route}/{token} HTTP/1.0\r\n\r\n".encode())
            return await reader.read()

    try:
        response = await asyncio.wait_for(fetch(), DEADLINE)
    except ConnectionError, TimeoutError:
        return False
    return response.startswith(b"HTTP/1.0 200") and response.endswith(b"\r\n\r\n%d" % token)


async def send_load(hosts: list[dict[str, int]], seed: int, seconds: float) -> list[Sample]:
    """Sends Poisson arrivals to random hosts. A host maps each guard to the port of its copy."""
    start = time.monotonic()

    async def send(guard: str, port: int, route: str, token: int, due: float) -> Sample:
        lag = time.monotonic() - start - due
        is_correct = await is_answered(port, route, token)
        return Sample(guard, due, lag, time.monotonic() - start - due if is_correct else math.inf)

    rng, due, tasks = random.Random(seed), 0.0, []
    while (due := due + rng.expovariate(RATE)) < seconds:
        copies, route, token = list(rng.choice(hosts).items()), rng.choice(ROUTES), rng.getrandbits(32)
        rng.shuffle(copies)  # No copy is always first.
        await asyncio.sleep(start + due - time.monotonic())
        for guard, port in copies:
            tasks.append(asyncio.create_task(send(guard, port, route, token, due)))
    return await asyncio.gather(*tasks)
