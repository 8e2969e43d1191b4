"""The adapters, and the commands that start their callers. `tests/run` builds those."""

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
    is_extra: bool = False  # A further version or variant of a client, which runs only with `--all`.


def adapters(built: Path) -> list[Adapter]:
    def python(name: str, client: str, *packages: Path, is_extra: bool = False) -> Adapter:
        path = ":".join(map(str, [*packages, ROOT / "client/python"]))
        return Adapter(name, [sys.executable, "-B", "-m", "tests.http_caller", client], {"PYTHONPATH": path}, is_extra=is_extra)

    def node(client: str) -> Adapter:
        return Adapter(client, ["node", f"{ROOT}/client/node/test/http-caller.mjs", client])

    def java(name: str, client: str, versions: str) -> Adapter:
        return Adapter(name, ["java", f"@{built}/java-{versions}", client], is_extra=versions == "recent")

    return [
        *(python(client, client) for client in ("requests", "httpx-async", "aiohttp")),
        *(python(client, client, is_extra=True) for client in ("httpx", "httpx2-async")),
        python("aiohttp-3.12", "aiohttp", built / "aiohttp-3.12", is_extra=True),
        *(node(client) for client in ("fetch", "agent")),
        Adapter("go", [f"{built}/go"]),
        java("okhttp-4", "okhttp", "oldest"),
        java("okhttp-5", "okhttp", "recent"),
        java("apache-5.2", "apache", "oldest"),
        java("apache-5.6", "apache", "recent"),
        # The workspace builds reqwest without TLS, so it uses HTTP/2 with prior knowledge.
        Adapter("reqwest", [f"{built}/rust"], has_tls=False),
    ]
