"""The concurrent callers of the conformance suite. They use asyncio and httpx, on a thread of their own."""

import asyncio
import contextvars
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from typing import Any

import httpx

import breakerd
from breakerd_httpx import guard


class Shapes:
    def __init__(self, client: breakerd.Client) -> None:
        self.client = client
        self.http = guard(httpx.AsyncClient(timeout=None, trust_env=False), client)
        self.never = asyncio.Event()
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def start(self, work: Coroutine[Any, Any, Any]) -> Future[Any]:
        return asyncio.run_coroutine_threadsafe(work, self.loop)

    def service(self, url: str) -> breakerd.Service:
        return self.client.service(url.split("/")[2])

    async def get(self, url: str) -> str:
        return str((await self.http.get(url)).status_code)

    async def fan_out(self, url: str, is_guarded: bool) -> str:
        if is_guarded:
            return await self.service(url).call(self.fan_out, url, False)
        tasks = [asyncio.create_task(self.get(url)) for _ in range(5)]
        try:
            return max(await asyncio.gather(*tasks))
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def detached(self, url: str) -> str:
        with self.service(url).acquire():
            return await contextvars.Context().run(asyncio.create_task, self.get(url))

    async def hold(self, url: str, accept: str) -> None:
        with self.service(url).acquire():
            async with self.http.stream("GET", url, headers={"Accept": accept}):
                await self.never.wait()

    async def impatient(self, url: str, seconds: float) -> None:
        await asyncio.wait_for(self.get(url), seconds)
