"""Requests each URL of its input at once, with the client that its argument names. It prints those that succeed."""

import asyncio
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import httpx
import requests

import breakerd
from breakerd_httpx import guard
from breakerd_requests import BreakerAdapter

TIMEOUT = 2
THREADS = 64


def write(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def call_in_threads(http: httpx.Client | requests.Session) -> None:
    def get(url: str) -> None:
        try:
            if http.get(url, timeout=TIMEOUT).status_code == httpx.codes.OK:
                write(url)
        except (httpx.HTTPError, requests.RequestException) as error:
            print(url, repr(error), file=sys.stderr)

    with ThreadPoolExecutor(THREADS) as pool:
        write("ready")
        for line in sys.stdin:
            pool.submit(get, line.strip()).add_done_callback(lambda call: call.result())


async def call_in_tasks(http: httpx.AsyncClient) -> None:
    async def get(url: str) -> None:
        try:
            if (await http.get(url, timeout=TIMEOUT)).is_success:
                write(url)
        except httpx.HTTPError as error:
            print(url, repr(error), file=sys.stderr)

    tasks = []
    write("ready")
    while line := await asyncio.to_thread(sys.stdin.readline):
        tasks.append(asyncio.create_task(get(line.strip())))


def main() -> None:
    client, balance = breakerd.Client(), "balance" in sys.argv
    if "requests" in sys.argv:
        session = requests.Session()
        session.mount("https://", BreakerAdapter(client, balance=balance))
        call_in_threads(session)
    elif "httpx" in sys.argv:
        call_in_threads(guard(httpx.Client(), client, balance=balance))
    else:
        asyncio.run(call_in_tasks(guard(httpx.AsyncClient(http2=True), client, balance=balance)))


if __name__ == "__main__":
    main()
