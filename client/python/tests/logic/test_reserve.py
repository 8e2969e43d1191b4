"""The rules of a pool's reserve and of the local breaker's abandoned calls, with injected time."""

import json
import unittest
from collections import defaultdict
from typing import Any
from unittest import mock

from breakerd import local
from breakerd.outcome.results import ABANDONED, SUCCESS
from breakerd.pool.reserve import ALLOW, REJECT, Endpoint, Reserve, Usage
from breakerd.pool.service_pool import PooledName, ServicePool

from ..stage import ROOT

MS = 1_000_000


def run_step(reserve: Reserve, pool: ServicePool, endpoint: Endpoint, name: PooledName, step: dict[str, Any]) -> object:
    step = defaultdict(int, {"workers": 32} | step)
    now, own = step["at"] * MS, step["own"]
    usage = Usage(step["workers"], own + step["others"], own, own - step["siblings"], step["waiting"], step["own_waiting"])
    keys = ("scoped", "scoped_waiting", "parallel", "is_scoped", "has_call", "has_pool")
    usage = usage._replace(**{key: step[key] for key in keys})
    held = (own + step["calls"], usage.endpoint + step["calls"])
    match step["op"]:
        case "admit" | "pool_admit" as op:
            if op == "admit":
                admission = reserve.admit(endpoint, now, usage, step["role"] or "unknown")
            else:
                admission = pool.admit(name, now, held, usage, reserve)
            return {ALLOW: "allow", REJECT: "reject"}.get(admission, admission / MS)
        case "await":
            due = reserve.awaits_agent(now, usage)
            return "allow" if due is None else due / MS
        case "pool_size":
            pool.size = step["size"]
        case "pool_answer":
            pool.record_answer(name, now, step["took"] * MS, reserve)
        case "adopt":
            reserve.adopt(*step["known"])
        case "sent":
            reserve.record_sent(endpoint, now)
        case "answer" | "error":
            reserve.record_end(endpoint, now, usage, step["took"] * MS, is_answer=step["op"] == "answer")
        case unknown:
            raise ValueError(f"unknown op {unknown}")
    return list(reserve.learned())


class Rule(unittest.TestCase):
    def test_the_reserve_follows_the_vectors(self) -> None:
        vectors = json.loads((ROOT / "../../tests/data/reserve_vectors.json").read_bytes())
        for section, is_task_queue in (("cases", False), ("task_queue_cases", True)):
            self.assertTrue(vectors[section])
            for case in vectors[section]:
                with self.subTest(case["name"]):
                    reserve, pool, names = (
                        Reserve(is_task_queue),
                        ServicePool(),
                        defaultdict(lambda: (Endpoint(), PooledName())),
                    )
                    for step in case["steps"]:
                        results = [run_step(reserve, pool, *names[step.get("name")], step) for _ in range(step.get("times", 1))]
                        if "expect" in step:
                            self.assertEqual(results[-1], step["expect"], step)

    def test_the_reserve_says_whether_a_call_ended_in_time(self) -> None:
        for took, is_answer, is_in_time in ((100, True, True), (101, True, False), (101, False, False)):
            reserve, usage = Reserve(samples=20), Usage(32, 0, 0, 0)
            self.assertEqual(reserve.record_end(Endpoint(), 1_000 * MS, usage, took * MS, is_answer=is_answer), is_in_time)

    def test_an_abandoned_call_counts_locally_if_it_is_slow_and_none_was_answered(self) -> None:
        cases = ((0, 10, 89, False), (0, 10, 90, True), (0, 200, 399, False), (0, 900, 1_000, True), (9.5, 10, 2_000, False))
        for answered_at, answer_ms, abandoned_ms, opens in cases:
            breakers = local.LocalBreakers(local.LocalBreaker(1))
            for now, outcome, ms in ((answered_at, SUCCESS, answer_ms), (10, ABANDONED, abandoned_ms)):
                with mock.patch.object(local, "monotonic", return_value=now):
                    breakers.admit("pay")[0]((outcome, ms * 1000, None, 0, ()))
            self.assertEqual(breakers.state("pay") != "closed", opens, abandoned_ms)
