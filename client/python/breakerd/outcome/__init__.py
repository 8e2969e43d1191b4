"""Classifies how a call has ended."""
