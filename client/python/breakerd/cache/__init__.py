"""Keeps the last good results, for fallbacks."""
