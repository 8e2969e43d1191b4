"""Guards inside guards of the same service, a parent or an instance."""

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest import mock

import requests

import breakerd
from breakerd_requests import BreakerAdapter

from ..stage import Stage, wait_for

COUNTING = "failure_threshold: 1000, failure_criteria: {error_rate: off}"
PAIRS = [("same", "same"), ("parent", "parent/a"), ("instance/a", "instance")]


def work(fails):
    if fails:
        raise ConnectionResetError


def succeeds(function, *args):
    with suppress(Exception):
        function(*args)
        return True
    return False


def in_a_block(service, fails):
    with service.acquire():
        work(fails)


def holding(service, inner, fails):
    """Runs a guard while it holds a permit without a `with` block."""
    permit = service.acquire()
    try:
        inner(service, fails)
    except breakerd.Rejected:
        permit.cancel()
        raise
    except Exception:
        permit.failure("connect")
        raise
    permit.success()


def forms(outer, inner):
    """Returns each way to nest two guards around `work`."""
    guarded = inner.guard(work)

    def block(fails):
        with outer.acquire(), inner.acquire():
            work(fails)

    @outer.guard
    async def in_a_task(fails):
        @inner.guard
        async def task():
            work(fails)

        await asyncio.gather(task())

    @outer.guard
    def generator(fails):
        yield guarded(fails)

    return [
        outer.guard(guarded),
        outer.guard(outer.guard(guarded)),
        block,
        lambda fails: asyncio.run(in_a_task(fails)),
        lambda fails: list(generator(fails)),
    ]


class Nesting(Stage):
    def counted(self, agent, client, path):
        client.close()
        window = agent.service(path.partition("/")[0])["window"]
        return window["total"], window["failed"]

    def test_a_nested_call_counts_once(self):
        for policy in (COUNTING, COUNTING + ", max_concurrent: 1"):
            agent = self.agent(policy)
            client = self.client(agent)
            for outer, inner in PAIRS:
                for call in forms(client.service(outer), client.service(inner)):
                    self.assertEqual([succeeds(call, fails) for fails in (0, 1, 0) * 2], [True, False, True] * 2)
                self.assertEqual(self.counted(agent, client, outer), (30, 10), (outer, policy))
            self.assertEqual([agent.service(path)["window"]["failed"] for path in ("parent/a", "instance/a")], [10, 10])

    def test_a_failure_counts_once_whichever_guard_sees_it(self):
        agent = self.agent(COUNTING)
        client = self.client(agent)
        with socket.socket() as unused, ThreadPoolExecutor(1) as pool, requests.Session() as session:
            unused.bind(("127.0.0.1", 0))
            session.trust_env = False
            session.mount("http://", BreakerAdapter(client, key=lambda _: "adapter"))
            bodies = {
                "swallowed": (lambda inner: succeeds(inner, True), (10, 10)),
                "found": (lambda inner: inner(False) or work(True), (10, 10)),
                "several": (lambda inner: [inner(fails) for fails in (False, False, True)], (30, 10)),
                "pool": (lambda inner: pool.submit(inner, True).result(), (10, 10)),
                "adapter": (lambda _: session.get(f"http://127.0.0.1:{unused.getsockname()[1]}/"), (10, 10)),
            }
            for name, (body, expected) in bodies.items():
                service = client.service(name)
                for _ in range(10):
                    succeeds(service.call, body, service.guard(work))
                self.assertEqual(self.counted(agent, client, name), expected, name)

    def test_a_long_outer_call_does_not_shield_its_inner_calls(self):
        agent = self.agent("max_concurrent: 3")
        service = self.client(agent).service("payments")
        with service.acquire():
            permits = [service.acquire() for _ in range(3)]
            self.assertRaises(breakerd.Rejected, service.acquire)
            permits.clear()
            agent.ask("force-open", "payments")
            self.assertRaises(breakerd.Rejected, service.acquire)

    def test_a_stream_does_not_enclose_the_calls_of_its_reader(self):
        service = self.client(self.agent("max_concurrent: 1")).service("payments")
        for _ in service.call(lambda: (yield)):
            self.assertRaises(breakerd.Rejected, service.acquire)

    def test_nested_calls_recover(self):
        agent = self.agent("failure_threshold: 1, recovery_timeout: 10ms, success_threshold: 1, ramp: off")
        client = self.client(agent)
        with ThreadPoolExecutor(1) as pool:
            for outer, inner in PAIRS:
                top, outer, inner = map(client.service, (outer.partition("/")[0], outer, inner))
                in_a_pool = outer.guard(lambda fails, inner=inner: pool.submit(inner.call, work, fails).result())
                for call in (*forms(outer, inner), in_a_pool):
                    top.acquire().failure("connect")
                    wait_for("a trip", lambda top=top: agent.service(top.path)["state"] != "closed")
                    wait_for("a nested probe", lambda call=call: succeeds(call, False))
                    wait_for("recovery", lambda top=top: agent.service(top.path)["state"] == "closed")

    def test_a_permit_without_a_with_block_counts_once(self):
        for keys in (COUNTING, COUNTING + ", max_concurrent: 2"):
            agent = self.agent(keys)
            client = self.client(agent)
            for name, inner in (("call", lambda service, fails: service.call(work, fails)), ("block", in_a_block)):
                service = client.service(name)
                for call in range(30):
                    succeeds(holding, service, inner, call % 3 == 0)
                self.assertEqual(self.counted(agent, client, name), (30, 10), (name, keys))

    def test_a_held_permit_is_recognized_at_its_first_failure(self):
        agent = self.agent(COUNTING)
        client = self.client(agent)
        service = client.service("payments")
        guarded = service.guard(work)
        for fails in (False, False, False, True):
            succeeds(guarded, fails)
        first, second = service.acquire(), service.acquire()
        second.failure("connect")
        first.failure("connect")
        self.assertEqual(self.counted(agent, client, "payments"), (6, 3))
        for _ in range(3):
            guarded(False)
        for call in range(30):
            succeeds(holding, service, lambda _, fails: guarded(fails), call % 3 == 0)
        self.assertEqual(self.counted(agent, client, "payments"), (39, 13))

    def test_a_permit_without_a_with_block_recovers(self):
        agent = self.agent("failure_threshold: 1, recovery_timeout: 10ms, success_threshold: 1, ramp: off")
        client = self.client(agent)
        for name, inner in (("call", lambda service, fails: service.call(work, fails)), ("block", in_a_block)):
            service = client.service(name)
            service.acquire().failure("connect")
            wait_for("a trip", lambda name=name: agent.service(name)["state"] != "closed")
            wait_for("a nested probe", lambda service=service, inner=inner: succeeds(holding, service, inner, False))
            wait_for("recovery", lambda name=name: agent.service(name)["state"] == "closed")

    def test_held_permits_return_to_the_fast_path(self):
        service = self.client(self.agent(COUNTING)).service("payments")
        wait_for("the slot", lambda: [service.acquire().success()] and service.placed)
        for call in (lambda: service.acquire().success(), lambda: in_a_block(service, False)):
            call()
            with mock.patch.object(service, "_acquire", side_effect=AssertionError):
                call()
                call()

    def test_overlapping_permits_return_to_the_fast_path(self):
        service = self.client(self.agent(COUNTING)).service("payments")
        permits = [service.acquire()]

        def overlap():
            permits.append(service.acquire())
            permits.pop(0).success()
            return service.placed

        wait_for("the slot", overlap)
        for _ in range(4):
            overlap()
        with mock.patch.object(service, "_acquire", side_effect=AssertionError):
            overlap()

    def test_an_instance_keeps_its_failures_around_a_pool(self):
        agent = self.agent(COUNTING)
        client = self.client(agent)
        parent, instance = client.service("pool"), client.service("pool/a")
        with ThreadPoolExecutor(1) as pool:
            succeeds(instance.call, lambda: pool.submit(parent.call, work, True).result())
        self.counted(agent, client, "pool")
        self.assertEqual(agent.service("pool/a")["window"]["failed"], 1)

    def test_a_thread_without_the_context_is_pointed_out(self):
        service = self.client(self.agent(COUNTING)).service("pointed-out")
        with ThreadPoolExecutor(1) as pool, self.assertLogs("breakerd") as logs:
            for _ in range(3):
                succeeds(service.call, lambda: pool.submit(service.call, work, True).result())
        self.assertEqual(["copy_context" in line for line in logs.output], [True])

    def test_exception_lists_match_base_classes_and_causes(self):
        class IntegrityError(Exception): ...

        class UniqueViolation(IntegrityError): ...

        class DriverError(Exception): ...

        class DriverTimeout(DriverError): ...

        agent = self.agent(COUNTING + ", ignore: [IntegrityError], exceptions: [DriverError]")
        client = self.client(agent)
        wrapped = RuntimeError()
        wrapped.__cause__ = UniqueViolation()
        for error in (UniqueViolation(), wrapped, DriverTimeout(), KeyError()):
            with suppress(Exception), client.service("store").acquire():
                raise error
        self.assertEqual(self.counted(agent, client, "store"), (2, 1))
