"""Which decorations of a function share cached results."""

import functools
import gc
import unittest
import uuid
import weakref
from collections import namedtuple
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

from breakerd.cache.sharing import LENGTH_MAX, VALUES_MAX
from breakerd.testing import FakeClient

Load = Callable[[], object]
Pair = namedtuple("Pair", "tenant region")


@dataclass(frozen=True)
class Tenant:
    """All instances are equal."""

    name: str = field(compare=False)

    def load(self) -> str:
        return self.name


class Request:
    pass


def closure(value: object) -> Load:
    return lambda: repr(value)


class Scopes(unittest.TestCase):
    def setUp(self) -> None:
        self.client = FakeClient()
        self.client.cache_responses("api", 600)

    def decorate(self, load: Load) -> Any:
        return self.client.service("api").policy_fallback(key=lambda: "key", fallback=lambda: None)(load)

    def in_outage(self, call: Any) -> object:
        self.client.open_breaker("api")
        value = call().value
        self.client.close_breaker("api")
        return value

    def test_tenants_with_one_key_get_only_their_own_results(self) -> None:
        def recursive(name: str) -> Load:
            def load(depth: int = 1) -> str:
                return load(0) if depth else name

            return load

        def reused_dictionary(name: str) -> Load:
            settings["tenant"] = name
            return closure(settings)

        settings: dict[str, str] = {}
        tenants, modules = {name: Tenant(name) for name in "abc"}, {name: {"name": name} for name in "abc"}
        code = compile("lambda: name", "tenant", "eval")
        shapes: dict[str, Callable[[str], Load]] = {
            "closure": closure,
            "default": lambda name: lambda name=name: name,
            "keyword default": lambda name: lambda *, name=name: name,
            "method": lambda name: tenants[name].load,
            "built-in method": lambda name: modules[name].copy,
            "partial": lambda name: functools.partial(str, name),
            "wrapper": lambda name: functools.wraps(closure)(closure([name])),
            "guard": lambda name: self.client.service("api").guard(closure(name)),
            "globals": lambda name: eval(code, modules[name]),
            "data": lambda name: closure({"for": [Pair(Tenant(name), uuid.UUID(int=1)), Decimal(1)]}),
            "frozen dictionary": lambda name: closure(frozendict(tenant=name)),
            "equal numbers": lambda name: closure({"a": 1, "b": True, "c": 1.0}[name]),
            "recursive": recursive,
            "reused dictionary": reused_dictionary,
        }
        for shape, make in shapes.items():
            with self.subTest(shape):
                fresh = [self.decorate(make(name))().value for name in "ab"]
                gc.collect()
                self.assertEqual([self.in_outage(self.decorate(make(name))) for name in "abc"], [*fresh, None])

    def test_a_function_whose_values_change_has_only_its_own_results(self) -> None:
        tenant = ["a"]
        changing, constant = self.decorate(closure(tenant)), self.decorate(closure(["a"]))
        changing()
        tenant[0] = "b"
        self.assertEqual(self.in_outage(changing), "['a']")
        changing()
        self.assertEqual((self.in_outage(changing), self.in_outage(constant)), ("['b']", None))
        constant()
        self.assertEqual(self.in_outage(changing), "['b']")

    def test_lasting_decorations_of_one_function_keep_their_own_results(self) -> None:
        load = iter("abc").__next__
        first, second = self.decorate(load), self.decorate(load)
        first()
        self.assertIsNone(self.in_outage(second))
        second()
        self.assertEqual([self.in_outage(first), self.in_outage(second)], ["a", "b"])
        del first, second
        gc.collect()
        self.assertIsNone(self.in_outage(self.decorate(load)))

    def test_temporary_decorations_take_one_entry_and_cause_one_warning(self) -> None:
        self.client.cache_responses("api", 600, max_entries=2)
        for name in "abbb":
            self.decorate(closure(name))()
        with self.assertLogs("breakerd") as logs:
            self.assertEqual([self.in_outage(self.decorate(closure(name))) for name in "ab"], ["'a'", "'b'"])
        self.assertEqual(["cache=" in line for line in logs.output], [True])

    def test_a_denial_also_covers_a_decoration_that_ends_later(self) -> None:
        load = iter(["a", type("Response", (), {"status_code": 403, "headers": {}})()]).__next__
        first = self.decorate(load)
        first()
        self.decorate(load)()
        del first
        self.assertIsNone(self.in_outage(self.decorate(load)))

    def test_a_variable_may_be_assigned_after_the_decoration(self) -> None:
        def make(name: str) -> Any:
            call = self.decorate(lambda: tenant)
            tenant = name
            return call

        make("a")()
        self.assertEqual([self.in_outage(make(name)) for name in "ab"], ["a", None])

    def test_different_key_functions_share_nothing(self) -> None:
        api, query = self.client.service("api"), {"user": 7, "product": 7}
        api.policy_fallback(key=lambda query: query["user"])(repr)(query)
        product = api.policy_fallback(key=lambda query: query["product"], fallback=lambda _: None)(repr)
        self.assertIsNone(self.in_outage(lambda: product(query)))

    def test_values_that_cannot_be_compared_share_nothing(self) -> None:
        cycle: list[object] = []
        cycle.append(cycle)
        connection = type("Connection", (), {"__slots__": (), "close": None})()
        for value in (cycle, [0] * VALUES_MAX, "a" * (LENGTH_MAX + 1), connection):
            call = self.decorate(closure(value))
            self.assertEqual(call().value, self.in_outage(call))
            self.assertIsNone(self.in_outage(self.decorate(closure(value))))

    def test_a_captured_object_is_not_kept_or_confused_with_its_successor(self) -> None:
        for _ in range(20):
            request = Request()
            self.assertIsNone(self.in_outage(self.decorate(closure(request))))
            self.assertEqual(self.decorate(closure(request))().value, self.in_outage(self.decorate(closure(request))))
            reference = weakref.ref(request)
            del request
            gc.collect()
            self.assertIsNone(reference())
