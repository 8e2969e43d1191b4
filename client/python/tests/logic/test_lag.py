"""The library tells the agent how late its process runs. The suite for HTTP adapters checks the effect on a real limit."""

import unittest
from unittest import mock

from breakerd.link import lag


class Loop:
    def __init__(self):
        self.queued, self.running = [], True

    def is_running(self):
        return self.running

    def call_soon_threadsafe(self, callback):
        self.queued.append(callback)


class Meter(unittest.TestCase):
    def setUp(self):
        self.now, self.used, self.loop = 100.0, 0.0, Loop()
        patch = mock.patch.multiple(
            lag, monotonic=lambda: self.now, process_time=lambda: self.used, asyncio_loop=lambda: self.loop
        )
        patch.start()
        self.addCleanup(patch.stop)
        self.meter = lag.LagMeter()

    def after(self, seconds, thread_delay=0, cpu_share=0.1):
        self.now += seconds
        self.used += seconds * cpu_share
        return round(self.meter.measure(thread_delay), 3)

    def test_a_late_thread_is_reported_and_keeps_the_measuring_on_for_a_second(self):
        self.assertEqual((self.after(0.1, thread_delay=0.01), self.meter.is_measuring()), (0, False))
        self.assertEqual((self.after(0.1, thread_delay=0.09), self.meter.is_measuring()), (0.09, True))
        self.assertEqual((self.after(1.1), self.meter.is_measuring()), (0, False))

    def test_event_loop_stall_is_reported_during_and_after(self):
        self.meter.note_caller()
        self.assertEqual([self.after(0.15) for _ in range(6)], [0, 0, 0.3, 0, 0.3, 0])
        [callback] = self.loop.queued
        callback()
        self.assertEqual(self.after(0.01), 0.75)

    def test_a_call_that_blocks_the_event_loop_is_no_lag(self):
        self.meter.note_caller()
        self.after(0.1)
        self.assertEqual(self.after(30, thread_delay=29, cpu_share=0.001), 0)

    def test_a_loop_that_has_stopped_is_not_late(self):
        self.meter.note_caller()
        self.after(0.1)
        self.loop.running = False
        self.assertEqual(self.after(5), 0)
