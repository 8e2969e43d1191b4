"""Tests with virtual time or none, and without other processes or sockets. Their results are exact."""
