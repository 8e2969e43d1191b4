"""The adapters, and the commands that start their callers. `tests/http-adapters` builds those."""

import sys
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Adapter:
    name: str
    command: list[str]
    environment: dict[str, str] = field(default_factory=dict)
    has_tls: bool = True


def adapters(built: Path) -> list[Adapter]:
    def python(name: str, client: str, *packages: Path) -> Adapter:
        path = ":".join(map(str, [*packages, ROOT / "client/python"]))
        return Adapter(name, [sys.executable, "-B", "-m", "tests.http_caller", client], {"PYTHONPATH": path})

    def node(client: str) -> Adapter:
        return Adapter(client, ["node", f"{ROOT}/client/node/test/http-caller.mjs", client])

    def java(name: str, client: str, versions: str) -> Adapter:
        return Adapter(name, ["java", f"@{built}/java-{versions}", client])

    return [
        *(python(client, client) for client in ("requests", "httpx", "httpx-async", "httpx2-async", "aiohttp")),
        python("aiohttp-3.12", "aiohttp", built / "aiohttp-3.12"),
        *(node(client) for client in ("fetch", "agent")),
        Adapter("go", [f"{built}/go"]),
        java("okhttp-4", "okhttp", "oldest"),
        java("okhttp-5", "okhttp", "recent"),
        java("apache-5.2", "apache", "oldest"),
        java("apache-5.6", "apache", "recent"),
        # The workspace builds reqwest without TLS, so it uses HTTP/2 with prior knowledge.
        Adapter("reqwest", [f"{built}/rust"], has_tls=False),
    ]
