"""Tests with real processes, sockets or threads. They assert what eventually happens, and counts that load cannot change."""
