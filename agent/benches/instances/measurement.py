"""Measures some troubles at once, each as a separate service, on fresh programs."""

import asyncio
import multiprocessing
import time
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from host import Host
from service import Service
from stack import InvalidRun, Stack
from troubles import AFTER, BALANCERS, BEFORE, DEADLINE, DURATION, HOSTS, INSTANCES, TIMEOUT, TROUBLES, Load, Ports

GRACE = 5  # Seconds for the hosts' processes to start, and to finish.
HEALTHY_LOSS_MAX = 0.03  # Random choice loses up to about 1 % in queues.


async def measure(troubles: list[str], load: Load, programs: Path) -> dict[str, list[float]]:
    """Returns the share of requests that each balancer lost in each trouble."""
    services = {(trouble, balancer): Service(TROUBLES[trouble], load) for trouble in troubles for balancer in BALANCERS}
    with TemporaryDirectory(prefix="breakerd-bench-") as folder, ExitStack() as cleanup:
        ports: Ports = {copy: [] for copy in services}
        for copy, service in services.items():
            for instance in range(INSTANCES):
                server = await asyncio.start_server(partial(service.serve, instance), "127.0.0.1", 0)
                ports[copy].append(cleanup.enter_context(closing(server)).sockets[0].getsockname()[1])
        stack = Stack(Path(folder), programs, cleanup)
        await run_hosts([stack.start_host(host, ports, load.repeatable) for host in range(HOSTS)], load)
        stack.check()
    return {trouble: [loss(trouble, load, services[trouble, balancer]) for balancer in BALANCERS] for trouble in troubles}


async def run_hosts(hosts: list[Host], load: Load) -> None:
    start = time.monotonic() + GRACE + BEFORE
    with multiprocessing.get_context("fork").Pool(len(hosts)) as pool:
        lags = pool.map_async(partial(Host.run, load=load, start=start), hosts, chunksize=1)
        while not lags.ready():
            if time.monotonic() > start + DURATION + AFTER + TIMEOUT + GRACE:
                raise InvalidRun("a host did not finish")
            await asyncio.sleep(0.2)
        if (lag := max(lags.get())) > DEADLINE / 2:
            raise InvalidRun(f"the machine is too slow: a request was sent {lag:.2f} s late. Try --jobs 1")
        # Leaving the block would terminate the workers, which can hang.
        pool.close()
        pool.join()


def loss(trouble: str, load: Load, service: Service) -> float:
    sent = [due for host in range(HOSTS) for due in load.arrivals(trouble, host)]
    before = 1 - sum(due < 0 for due in service.served) / sum(due < 0 for due in sent)
    if before > HEALTHY_LOSS_MAX:
        raise InvalidRun(f"the machine seems too slow: {before:.0%} of the requests were lost before the trouble. Try --jobs 1")
    return 1 - sum(due >= 0 for due in service.served) / sum(due >= 0 for due in sent)
