"""The caller for Python's clients. `clients.py` describes its arguments and its input."""

import asyncio
import sys
import time
from collections.abc import Iterator

import aiohttp
import httpx
import requests

import breakerd
from breakerd_aiohttp import BreakerConnector, BreakerMiddleware
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter


def pauses() -> Iterator[float]:
    """Yields the seconds to pause after each request, and answers each line of the input."""
    for line in sys.stdin:
        count, pause_ms = map(int, line.split())
        yield from [pause_ms / 1000] * count
        print(flush=True)


def call(http: httpx.Client | requests.Session, url: str) -> None:
    for pause in pauses():
        http.get(url).raise_for_status()
        if pause:
            time.sleep(pause)


async def call_with_aiohttp(mode: str, url: str) -> None:
    if mode == "plain":
        http = aiohttp.ClientSession()
    else:
        connector = BreakerConnector(balance=mode == "balance")
        http = aiohttp.ClientSession(connector=connector, middlewares=[BreakerMiddleware(breakerd.Client())])
    async with http:
        for pause in pauses():
            async with http.get(url, raise_for_status=True) as response:
                await response.read()
            if pause:
                await asyncio.sleep(pause)


def main(client: str, mode: str, url: str) -> None:
    if client == "aiohttp":
        asyncio.run(call_with_aiohttp(mode, url))
    elif client == "httpx":
        call(httpx.Client() if mode == "plain" else guard(httpx.Client(), breakerd.Client(), balance=mode == "balance"), url)
    else:
        session = requests.Session()
        if mode != "plain":
            session.mount("http://", BreakerAdapter(breakerd.Client(), balance=mode == "balance"))
        call(session, url)


if __name__ == "__main__":
    main(*sys.argv[1:])
