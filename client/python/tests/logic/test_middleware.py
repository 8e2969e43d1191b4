"""The scopes of WSGI and ASGI requests."""

import asyncio
import io
import unittest
from collections import UserList
from collections.abc import Iterator
from typing import Any
from unittest import mock
from wsgiref.util import FileWrapper

import httpx

import breakerd
from breakerd import ASGIMiddleware, WSGIMiddleware
from breakerd.pool.progress import current_request


class Wsgi(unittest.TestCase):
    def test_a_streamed_body_has_the_scope_until_it_is_closed(self) -> None:
        seen = []

        def app(*_: object) -> Iterator[bytes]:
            try:
                seen.append((current_request(), current_request().is_live))
                yield b"a"
            finally:
                seen.append((current_request(), current_request().is_live))

        def between(*args: Any) -> object:
            seen.append((current_request(), current_request().is_live))
            return WSGIMiddleware(app)(*args)

        with breakerd.request():
            server = current_request()
            body = WSGIMiddleware(between)({}, mock.Mock())
            self.assertEqual(next(iter(body)), b"a")
            self.assertIs(current_request(), server)
            body.close()
            request = seen[0][0]
            self.assertEqual((seen, request.is_live, server.is_live), ([(request, True)] * 3, False, True))

    def test_the_server_still_recognizes_files_and_lengths(self) -> None:
        def served(body: object, wrapper: object = FileWrapper) -> Any:
            return WSGIMiddleware(lambda *_: body)({"wsgi.file_wrapper": wrapper}, mock.Mock())

        for body, wrapper in ((FileWrapper(io.BytesIO()), FileWrapper), (io.BytesIO(), lambda file: file), ([b"a"], None)):
            self.assertIs(served(body, wrapper), body)
        self.assertEqual(len(served(UserList([b"a"]))), 1)
        self.assertFalse(hasattr(served(iter([b"a"])), "__len__"))

    def test_the_server_can_measure_a_body_while_it_sends_it(self) -> None:
        """gevent does so for `Content-Length`."""
        body = WSGIMiddleware(lambda *_: UserList([b"a", b"bc"]))({}, mock.Mock())
        self.assertEqual([(chunk, sum(map(len, body))) for chunk in body], [(b"a", 3), (b"bc", 3)])

    def test_an_error_passes_and_ends_the_scope(self) -> None:
        def app(*_: object) -> None:
            raise KeyError(current_request())

        with self.assertRaises(KeyError) as caught:
            httpx.Client(transport=httpx.WSGITransport(WSGIMiddleware(app))).get("http://shop/")
        self.assertEqual((caught.exception.args[0].is_live, current_request()), (False, None))


class Asgi(unittest.TestCase):
    @breakerd.request()
    def test_the_scope_ends_with_the_last_message(self) -> None:
        async def app(scope: Any, _receive: object, send: Any) -> None:
            for message in scope["messages"]:
                self.assertTrue(current_request().is_live)
                await send(message)
            self.assertFalse(current_request().is_live)

        start, body, trailers, path = ({"type": f"http.response.{kind}"} for kind in ("start", "body", "trailers", "pathsend"))
        for messages in (
            [start, body | {"more_body": True}, body],
            [start | {"trailers": True}, body, trailers],
            [start, path],
        ):
            send = mock.AsyncMock()
            asyncio.run(ASGIMiddleware(ASGIMiddleware(app))({"type": "http", "messages": messages}, mock.AsyncMock(), send))
            self.assertEqual([call.args[0] for call in send.await_args_list], messages)
        self.assertTrue(current_request().is_live)

    @breakerd.request()
    def test_other_connections_pass_without_a_scope(self) -> None:
        for kind in ("lifespan", "websocket"):
            app = mock.AsyncMock(side_effect=lambda *_: self.assertIsNone(current_request()))
            args = {"type": kind}, mock.AsyncMock(), mock.AsyncMock()
            asyncio.run(ASGIMiddleware(app)(*args))
            app.assert_awaited_once_with(*args)

    def test_an_error_passes_and_ends_the_scope(self) -> None:
        async def app(*_: object) -> None:
            raise KeyError(current_request())

        with self.assertRaises(KeyError) as caught:
            asyncio.run(httpx.AsyncClient(transport=httpx.ASGITransport(ASGIMiddleware(app))).get("http://shop/"))
        self.assertFalse(caught.exception.args[0].is_live)
