"""Settings of pytest that `pyproject.toml` cannot hold."""

import gc


def pytest_collection_finish() -> None:
    """Many tests collect their garbage, which is slow with all modules in it."""
    gc.freeze()
