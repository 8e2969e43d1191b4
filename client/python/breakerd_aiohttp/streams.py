"""Shows a stream's `StreamBody` the reads of the program, which uses aiohttp's reader directly."""

from collections.abc import Callable
from typing import Any

import aiohttp

from breakerd.http.stream_body import StreamBody


class StreamWatch:
    """Stands in for the reader's timer, which each wait enters and each read checks. Without one, no stream stalls."""

    def __init__(self, content: Any, body: StreamBody, has_left: Callable[[], bool]) -> None:
        """`has_left` returns whether the application has closed its session, which breaks the body off."""
        self._content, self._body, self._has_left = content, body, has_left
        self._received = 0
        self._timer: Any = getattr(content, "_timer", None)
        if self._timer is not None:
            content._timer = self
        content.on_eof(self.end)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._timer, name)

    def assert_timeout(self) -> None:
        """A read takes buffered data."""
        self._note_data()
        self._timer.assert_timeout()

    def __enter__(self) -> Any:
        self._note_data()
        entered = self._timer.__enter__()
        self._body.resume()
        return entered

    def __exit__(self, kind: Any, error: BaseException | None, trace: Any) -> Any:
        self._note_data()
        try:
            return self._timer.__exit__(kind, error, trace)
        except TimeoutError as timeout:
            error = timeout
            raise
        finally:
            self.end(error) if isinstance(error, Exception) else self._body.suspend()

    def end(self, error: BaseException | None = None) -> None:
        """Reports the state of the body. aiohttp sets a plain `ClientConnectionError` when the application closes it."""
        self._note_data()
        error = error or self._content.exception()
        if self._timer is not None:
            self._content._timer = self._timer
        if error is not None and type(error) is not aiohttp.ClientConnectionError and not self._has_left():
            self._body.fail(error)
        elif self._content.is_eof():
            self._body.end()
        else:
            self._body.close()

    def _note_data(self) -> None:
        if self._content.total_bytes != self._received:
            self._received = self._content.total_bytes
            self._body.resume()
            self._body.pause()
