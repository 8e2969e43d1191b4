"""Chooses among the instances of a service, by their weights."""
