"""Runs the agent, and asks it over its HTTP socket."""

import asyncio
import json
import os
import subprocess
from collections import Counter
from collections.abc import Mapping
from contextlib import AsyncExitStack, closing, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any

Status = Mapping[str, Any]  # Of one service.


class Agent:
    def __init__(self, folder: Path, programs: Path) -> None:
        self._folder, self._program = folder, programs / "breakerd"
        self.socket = folder / "agent.sock"

    async def start(self, policies: Mapping[str, Mapping[str, object]], cleanup: AsyncExitStack) -> None:
        config, log = self._folder / "agent.yaml", self._folder / "agent.log"
        config.write_text(json.dumps({"services": {name: {"circuit_breaker": each} for name, each in policies.items()}}))
        with log.open("wb") as errors:
            process = await asyncio.create_subprocess_exec(
                # The libraries leave an agent that is silent for over a second, and their calls may then count as abandoned.
                *("nice", "--adjustment=-5", self._program),
                *(f"--socket={self.socket}", "--gossip-listen=off", "--http-listen=off", f"--config={config}"),
                env={"HOME": str(self._folder), "PATH": os.environ["PATH"]},
                stdin=subprocess.DEVNULL,
                stderr=errors,
            )
        cleanup.push_async_callback(_stop, process)
        while process.returncode is None:
            with suppress(OSError):
                if (await self._ask("GET /-/ready"))[0] == HTTPStatus.OK:
                    return
            await asyncio.sleep(0.1)
        raise RuntimeError(f"the agent has exited:\n{log.read_text()[-2000:]}")

    async def status(self, service: str) -> Status | None:
        """Returns None if the agent does not know the service, or is too busy for queries."""
        code, body = await self._ask(f"GET /v1/services/{service}")
        if code not in (HTTPStatus.OK, HTTPStatus.NOT_FOUND, HTTPStatus.SERVICE_UNAVAILABLE):
            raise RuntimeError(f"the agent has answered {code}: {body!r}")
        return json.loads(body) if code == HTTPStatus.OK else None

    async def force_open(self, name: str) -> None:
        order = {"service": name, "action": "force_open", "for_ms": 3_600_000}
        code, body = await self._ask("POST /v1/operate", json.dumps(order))
        if code != HTTPStatus.OK:
            raise RuntimeError(f"the agent has answered {code}: {body!r}")

    async def _ask(self, request: str, body: str = "") -> tuple[int, bytes]:
        reader, writer = await asyncio.open_unix_connection(self._folder / "http.sock")
        with closing(writer):
            headers = f"host: agent\r\ncontent-type: application/json\r\ncontent-length: {len(body)}"
            writer.write(f"{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}".encode())
            head, _, answer = (await reader.read()).partition(b"\r\n\r\n")
        return int(head.split()[1]), answer


def counted_failures(status: Status) -> Counter[str]:
    return Counter({each["kind"]: each["calls"] for each in status["failures"] if each["counts"]})


async def _stop(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        process.kill()
    await process.wait()
