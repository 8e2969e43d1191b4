"""What a healthy pod answers. A request's query says how:

| parameter | meaning |
|---|---|
| `key` | identifies the call, across redirects and retries |
| `delay` | the seconds before the response |
| `size` | the bytes of its body |
| `flow` | the seconds for which the body flows instead, in small pieces |
| `type` | its media type |
| `redirect` | the status of a redirect to the same query without this parameter, at the origin `to` if that is given |
| `first` | the status that the call's first attempt gets, or `reset` |
"""

import asyncio
from urllib.parse import urlencode

from protocols import Exchange, Headers

Query = dict[str, str]
PIECE = b"data: x\n\n"
PIECES_PER_SECOND = 10


def body_length(query: Query) -> int:
    return round(float(query["flow"]) * PIECES_PER_SECOND) * len(PIECE) if "flow" in query else int(query.get("size", 2))


async def answer(exchange: Exchange, query: Query, headers: Headers) -> None:
    await asyncio.sleep(float(query.get("delay", 0)))
    if "redirect" in query:
        rest = urlencode({name: value for name, value in query.items() if name != "redirect"})
        await send(exchange, int(query["redirect"]), [*headers, ("location", f"{query.get('to', '')}/?{rest}")])
    elif "flow" in query:
        await exchange.begin(200, [*headers, ("content-type", query.get("type", "text/plain"))])
        for _ in range(body_length(query) // len(PIECE)):
            await exchange.write(PIECE)
            await asyncio.sleep(1 / PIECES_PER_SECOND)
        await exchange.end()
    else:
        await send(exchange, 200, headers, b"x" * body_length(query))


async def send(exchange: Exchange, status: int, headers: Headers, body: bytes = b"no") -> None:
    await exchange.begin(status, [*headers, ("content-length", str(len(body)))])
    await exchange.write(body)
    await exchange.end()
