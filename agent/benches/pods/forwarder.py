"""Stands in for an ordinary Kubernetes Service: `forwarder.py ADDRESS POD...` passes each connection to a random pod."""

import asyncio
import random
import sys
from contextlib import closing, suppress

PORT = 443


async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with closing(sink), suppress(ConnectionError):
        while data := await source.read(65536):
            sink.write(data)
            await sink.drain()


async def forward(from_caller: asyncio.StreamReader, to_caller: asyncio.StreamWriter) -> None:
    from_pod, to_pod = await asyncio.open_connection(random.choice(sys.argv[2:]), PORT)
    await asyncio.gather(copy(from_caller, to_pod), copy(from_pod, to_caller))


async def serve() -> None:
    await (await asyncio.start_server(forward, sys.argv[1], PORT)).serve_forever()


if __name__ == "__main__":
    asyncio.run(serve())
