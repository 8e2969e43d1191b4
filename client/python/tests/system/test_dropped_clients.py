"""A client without references sends its reports, and releases its thread and descriptors. No test collects cycles."""

import gc
import os
import threading
from unittest import mock

import breakerd

from ..pods import for_each_client
from ..stage import DEADLINE, Stage, wait_for


def resources():
    return {thread for thread in threading.enumerate() if thread.name == "breakerd"}, mappings()


def mappings():
    """Returns the pages that this process has mapped. Each has a descriptor."""
    with open("/proc/self/maps") as lines:
        return {line for line in lines if "memfd:" in line}


class Dropping:
    def setUp(self):
        super().setUp()
        self.host = self.agent()
        gc.collect()
        gc.disable()
        self.addCleanup(gc.enable)
        self.before = resources()

    def new_client(self):
        return breakerd.Client(self.host.socket, DEADLINE)

    def expect_release(self, name, calls):
        wait_for("the release", lambda: all(now <= before for now, before in zip(resources(), self.before, strict=True)))
        self.assertEqual(self.host.service(name)["window"]["total"], calls)


class Dropped(Dropping, Stage):
    def test_a_client_for_each_call_loses_no_report(self):
        for _ in range(20):
            self.new_client().service("pay").call(int)
        self.expect_release("pay", 20)

    def test_a_permit_that_has_ended_keeps_nothing(self):
        calls = self.by_page(service := self.new_client().service("pay"))
        with service.acquire() as _permit:
            del service
        self.expect_release("pay", calls + 1)

    def test_an_open_call_keeps_its_client(self):
        calls = self.by_page(service := self.new_client().service("pay"))
        permit = service.acquire()
        del service
        with mock.patch("breakerd.call.page.IDLE_MAX", 0):
            wait_for("the service to leave the page", lambda: permit._turn.tally.has_left)
        permit.success()
        self.expect_release("pay", calls + 1)

    def test_a_service_alone_keeps_its_place_on_the_page(self):
        calls = self.by_page(service := self.new_client().service("pay"))
        tally = service.placed
        service.call(int)
        self.host.counted("pay", calls + 1)
        self.assertIs(service.placed, tally)

    def test_a_child_leaves_the_connection_of_its_parent_alone(self):
        (client := self.new_client()).service("pay").call(int)
        if not (child := os.fork()):
            del client
            gc.collect()
            os._exit(0)
        os.waitpid(child, 0)
        client.service("pay").call(int)
        self.assertEqual((client.flush(DEADLINE), client.counters.connections), (True, 1))
        del client
        self.expect_release("pay", 2)


class Adapters(Dropping):
    def test_a_client_for_each_request_is_released(self):
        # The first client imports Trio, which leaves the importing frames in a cycle.
        self.get(self.caller())
        for options in ({"balance": False}, {"balance": True}, {"repeatable": True}):
            cleanups = len(self._cleanups)
            self.get(self.caller(self.new_client(), **options))
            while len(self._cleanups) > cleanups:
                self._cleanups.pop()[0]()
        self.expect_release(self.name, 3)


globals().update(for_each_client(Adapters, is_http2=[False]))
