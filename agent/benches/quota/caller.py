"""`caller.py NAME URL` is a job with four threads. With a rate, it makes users' requests, and prints the result of each."""

import contextlib
import random
import sys
import threading
import time

import requests

import breakerd
from breakerd_requests import BreakerAdapter

name, url, *rate = sys.argv[1:]
client = breakerd.Client(wait=None if rate else 120)


def guarded_session() -> requests.Session:
    session = requests.Session()
    session.mount("http://", BreakerAdapter(client, key=lambda _: name))
    return session


def run_job() -> None:
    session = guarded_session()
    while True:
        with contextlib.suppress(requests.RequestException):
            session.get(url, timeout=30)
        time.sleep(0.05)  # The work on the item.


def run_users(per_second: float) -> None:
    session, draw, due = guarded_session(), random.Random(1), time.monotonic()
    while True:
        due += draw.expovariate(per_second)
        time.sleep(max(0, due - time.monotonic()))
        try:
            is_served = session.get(url, timeout=30).ok
        except requests.RequestException:
            is_served = False
        print(time.time(), int(is_served), flush=True)


if rate:
    run_users(float(rate[0]))
else:
    for _ in range(4):
        threading.Thread(target=run_job).start()
