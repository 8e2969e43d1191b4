"""Calls that wait for their permits."""
