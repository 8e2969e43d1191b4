"""With healthy addresses, `balance` connects no worse than a plain client. Silent ones are still skipped."""

import itertools
import socket
import unittest
from unittest import mock

from breakerd.balance import dialing, upstreams

SILENT = float("inf")


class Sequential(unittest.TestCase):
    """Each address is a tuple of the seconds for TCP and TLS, or None if it refuses. Addresses are tried in order."""

    def setUp(self):
        self.now, self.upstream = 0, upstreams.Upstream("api.test", 443)
        patch = mock.patch.object(dialing, "monotonic", lambda: self.now)
        patch.start()
        self.addCleanup(patch.stop)

    def dial(self, timeout, ipv4, ipv6=()):
        """Returns whether it has connected, the number of attempts, and the seconds."""

        def connect(address, limits):
            attempts.append(address)
            for needed, limit in zip(times[address.sockaddr[0]] or (None, None), limits, strict=True):
                if needed is None:
                    raise ConnectionRefusedError
                self.now += min(needed, limit or SILENT)
                if needed > (limit or SILENT):
                    raise TimeoutError

        times = {f"10.0.0.{n}": each for n, each in enumerate(ipv4)} | {f"::{n}": each for n, each in enumerate(ipv6)}
        answer = [(socket.AF_INET6 if ":" in ip else socket.AF_INET, 0, 0, "", (ip, 443)) for ip in times]
        route, attempts, began = mock.Mock(trail=None, detour=None, weighing=lambda _: None), [], self.now
        try:
            dialing.Dial(route, self.upstream, answer, timeout).run(connect, (OSError,))
        except OSError:
            return False, len(attempts), round(self.now - began, 1)
        return True, len(attempts), round(self.now - began, 1)

    def test_healthy_addresses_connect_in_two_attempts_whatever_came_before(self):
        handshakes = (0.01, 0.5, 1.2, 1.9, 2.5, 9)
        for timeout, count, ipv6, *pair in itertools.product((2, 30, None), (1, 2, 8), ([], [None]), handshakes, handshakes):
            if max(pair) < (timeout or SILENT):
                with self.subTest(timeout=timeout, count=count, ipv6=ipv6, handshakes=pair):
                    self.upstream = upstreams.Upstream("api.test", 443)
                    first, second = (self.dial(timeout, [(0.001, each)] * count, ipv6) for each in pair)
                    self.assertEqual((first[0], second[0]), (True, True))
                    self.assertLessEqual(second[1], 2)
                    self.assertLessEqual(second[2], 2 * pair[1] + 0.1)

    def test_a_steadily_slow_service_gets_one_attempt(self):
        self.assertEqual([self.dial(2, [(0, 1.2)] * 4) for _ in "12"], [(True, 2, 1.9), (True, 1, 1.2)])

    def test_even_the_slowest_handshakes_get_the_whole_timeout(self):
        self.assertEqual(self.dial(30, [(0, 25)] * 8), (True, 3, 37))

    def test_silent_and_refusing_addresses_are_skipped(self):
        quick = (0, 0.001)
        self.assertEqual(self.dial(2, [(0, SILENT), quick]), (True, 2, 0.7))
        self.assertEqual(self.dial(2, [(SILENT, 0), None, (SILENT, 0), quick]), (True, 4, 2))
        self.assertEqual(self.dial(None, [(0, SILENT), (0, SILENT), quick]), (True, 3, 12))

    def test_a_frozen_family_is_skipped(self):
        self.assertEqual(self.dial(2, [(0, SILENT)], [(0, 0.001)]), (True, 2, 0.7))

    def test_a_dead_service_takes_about_twice_the_timeout_at_most(self):
        self.assertEqual(self.dial(2, [(0, SILENT)] * 8), (False, 2, 2.7))
        self.assertEqual(self.dial(2, [(SILENT, 0)] * 8), (False, 3, 4))
