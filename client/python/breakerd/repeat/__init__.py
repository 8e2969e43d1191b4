"""Retries and second attempts."""
