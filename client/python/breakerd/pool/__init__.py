"""Counts the workers and connections that calls hold, and the requests that they serve."""
