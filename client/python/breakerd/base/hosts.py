"""Derives a service name from an address, the same way as the clients in other languages."""

import functools

DEFAULT_PORTS = {"http": 80, "https": 443, "ws": 80, "wss": 443}


@functools.lru_cache(maxsize=256)
def host_name(scheme: str, host: str, port: int | None) -> str:
    """Returns the lower-case host, with its port unless that is the default: `api.example.com`, `[::1]:8080`."""
    name = host.lower()
    if ":" in name and not name.startswith("["):
        name = f"[{name}]"
    return name if port in (None, DEFAULT_PORTS.get(scheme.lower())) else f"{name}:{port}"
