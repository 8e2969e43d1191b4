"""Controls a caller: a small program that sends requests with one HTTP client, with or without its adapter.

A caller reads one command a line: a number, a verb, and options of the form `name=value`, separated by spaces. It runs its
commands concurrently, and answers each with a line that begins with the same number. It exits at the end of its input. Times
are in milliseconds. It finds the agent in `BREAKERD_SOCKET`, and the server's certificate in `SSL_CERT_FILE`.

`open` creates an HTTP client with a breakerd client of its own, and answers `ok`. It follows redirects, keeps up to 100 idle
connections, and retries only as it does by default.

| option | meaning |
|---|---|
| `mode` | `plain`, `guarded`, or `balanced` for the option `balance` |
| `http2=1` | the server speaks only HTTP/2; otherwise only HTTP/1.1 |
| `serial=1` | no two calls will overlap |
| `pool` | the most connections to a host; further requests queue |
| `queue_timeout=1` | a call's timeout must end its wait in that queue |
| `uploads=concurrent` | several large bodies are sent at once |
| `workers` | that option of the breakerd client |
| `silence` | a read timeout, for a client that has this setting beside a `timeout` for the whole call |
| `retries` | the client's own retries must cover a `status` of 503, or a lost `connection` |
| `resend=0` | a client that sends a POST again by default, after a lost connection, is told not to |
| `named=1` | a request's service is the parameter `service` of its query |
| `hook=errors` | an interceptor that is added after the guard fails a call at any exception that is not the client's own |
| `hook=bodies` | such an interceptor logs bodies, unless they say that they can be read only once |
| `guard=each` | the program guards the same client, or a copy with the same pool, anew for each call |

`send` makes a request, and answers `answered STATUS BYTES` with the length of the body that it has read, `rejected TEXT` or
`failed TEXT`.

| option | meaning |
|---|---|
| `client`, `url` | the number of the `open`, and the address |
| `timeout` | the client's timeout, for the whole call or for each phase, including any wait for its pool if it can |
| `upload` | it is a POST with this many bytes, and otherwise a GET |
| `source=once` | those come from a stream that can be read only once, and whose length is unknown |
| `read=none` | it closes the response without reading it |
| `read=never` | it keeps the response open and unread until `close` |
| `read=events` | it reads each piece as it arrives, and fails if one contains `error` |
| `read=first` | it closes the response after the first piece, and answers with a length of 0 |
| `pause` | with `read=events`, it sleeps for this time before the first piece, and again after it |
| `around` | with `read=events`, a guard for this service encloses the request and the reading, unless the mode is `plain` |
| `cancel` | it cancels the call after this time |

`close`, with the option `client`, waits until the agent has counted all calls, closes both clients, and answers `ok`.

If the HTTP client lacks what an option needs, the answer is `unsupported`.
"""

import asyncio
import itertools
import signal
from pathlib import Path


class UnsupportedError(Exception):
    """The client cannot run a case."""


class Caller:
    def __init__(self, process: asyncio.subprocess.Process, log: Path) -> None:
        self._process, self._log = process, log
        self._numbers = itertools.count(1)
        self._pending: dict[str, asyncio.Future[list[str]]] = {}
        self._reader = asyncio.create_task(self._read())

    @classmethod
    async def start(cls, command: list[str], environment: dict[str, str], log: Path) -> Caller:
        pipe = asyncio.subprocess.PIPE
        with log.open("wb") as errors:
            return cls(
                await asyncio.create_subprocess_exec(*command, env=environment, stdin=pipe, stdout=pipe, stderr=errors), log
            )

    async def ask(self, verb: str, **options: object) -> tuple[str, list[str]]:
        """Returns the command's number, and the words of its answer. Options that are None are left out."""
        assert self._process.stdin
        if self._reader.done():
            raise self._exit()
        number = str(next(self._numbers))
        words = [f"{name}={value}" for name, value in options.items() if value is not None]
        answer = self._pending[number] = asyncio.get_running_loop().create_future()
        self._process.stdin.write(" ".join([number, verb, *words]).encode() + b"\n")
        if await answer == ["unsupported"]:
            raise UnsupportedError
        return number, answer.result()

    async def throttle(self, share: float) -> None:
        """Lets the process run for this share of every 100 ms, as a container's limit does."""
        try:
            while True:
                for sign, seconds in ((signal.SIGSTOP, 0.1 * (1 - share)), (signal.SIGCONT, 0.1 * share)):
                    self._process.send_signal(sign)
                    await asyncio.sleep(seconds)
        finally:
            self._process.send_signal(signal.SIGCONT)

    async def stop(self) -> None:
        if self._process.returncode is None:
            self._process.kill()
        await self._reader
        await self._process.wait()

    async def _read(self) -> None:
        assert self._process.stdout
        async for line in self._process.stdout:
            number, *words = line.decode().split()
            if not (answer := self._pending.pop(number)).done():
                answer.set_result(words)
        for answer in self._pending.values():
            if not answer.done():
                answer.set_exception(self._exit())

    def _exit(self) -> Exception:
        return RuntimeError(f"the caller has exited:\n{self._log.read_text()[-2000:]}")
