"""The pods of a service, and what happens to them. Times are seconds since the trouble began."""

import signal
import sys
from collections.abc import Callable, Iterator
from functools import partial

from hosts import POD_NETWORK, ROOT, Site

PODS = 6
DURATION = 81

Events = Iterator[tuple[float, Callable[[], object]]]


class Deployment:
    """Twice `PODS` servers, of which DNS lists the first half at the start."""

    def __init__(self, site: Site, trouble: str, names: list[str]) -> None:
        self._site, self._publish = site, partial(site.publish, trouble, names)
        self._addresses = [f"{POD_NETWORK}.{list(TROUBLES).index(trouble)}.{pod + 1}" for pod in range(2 * PODS)]
        self.pods = [
            site.spawn(f"pod-{'old' if pod < PODS else 'new'}-{address}", "./pod", f"{address}:443", "cert.pem", "key.pem")
            for pod, address in enumerate(self._addresses)
        ]
        self.list_pods(0, PODS)

    def list_pods(self, start: int, end: int) -> None:
        self._publish(self._addresses[start:end])

    def hide_pods(self) -> None:
        """Lists one address instead, which picks a pod for each connection."""
        address = f"{self._addresses[0].rpartition('.')[0]}.100"
        self._site.spawn(
            "forwarder", sys.executable, ROOT / "agent/benches/pods/forwarder.py", address, *self._addresses[:PODS]
        )
        self._publish([address])


def sicken_in_turn(fault: signal.Signals, repair: signal.Signals, deployment: Deployment) -> Events:
    """Each pair of pods is sick for a third of the time, so it does not matter where the first connections have landed."""
    for number, pod in enumerate(deployment.pods[:PODS]):
        start = number // 2 * DURATION / 3
        yield start, partial(pod.send_signal, fault)
        yield start + DURATION / 3, partial(pod.send_signal, repair)


def fail_behind_one_address(deployment: Deployment) -> Events:
    deployment.hide_pods()
    return sicken_in_turn(signal.SIGUSR1, signal.SIGUSR2, deployment)


def deploy(deployment: Deployment) -> Events:
    """A pod is replaced every ten seconds, and DNS follows three seconds later."""
    for number, pod in enumerate(deployment.pods[:PODS]):
        yield 10 * number, pod.terminate
        yield 10 * number + 3, partial(deployment.list_pods, number + 1, number + 1 + PODS)


def scale_up(deployment: Deployment) -> Events:
    yield 0, partial(deployment.list_pods, 0, 2 * PODS)


def keep_busy(deployment: Deployment) -> Events:
    """Each pod has one worker, so a caller that stays on one pod overloads it."""
    for pod in deployment.pods[:PODS]:
        yield 0, partial(pod.send_signal, signal.SIGHUP)


TROUBLES: dict[str, Callable[[Deployment], Events]] = {
    "errors": partial(sicken_in_turn, signal.SIGUSR1, signal.SIGUSR2),
    "errors-vip": fail_behind_one_address,
    "freeze": partial(sicken_in_turn, signal.SIGSTOP, signal.SIGCONT),
    "busy": keep_busy,
    "deploy": deploy,
    "scale-up": scale_up,
}
