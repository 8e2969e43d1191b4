"""Stands in for gRPC's calls, if they end before they are sent."""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, NoReturn

import grpc


class _Ended:
    def __init__(self, code: grpc.StatusCode, details: str, cause: BaseException | None) -> None:
        self._code, self._details, self.__cause__ = code, details, cause

    def __repr__(self) -> str:
        return f'<RPC that was not sent: status = {self._code}, details = "{self._details}">'

    __str__ = __repr__

    def cancel(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return self.__cause__ is None

    def done(self) -> bool:
        return True

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        fn(self)


class UnsentRpcError(_Ended, grpc.RpcError, grpc.Call, grpc.Future):  # type: ignore[type-arg]
    """Like gRPC's own errors, it is also the call."""

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._details

    debug_error_string = details

    def initial_metadata(self) -> Any:
        return ()

    trailing_metadata = initial_metadata

    def is_active(self) -> bool:
        return False

    running = is_active

    def time_remaining(self) -> Any:
        return None

    def add_callback(self, callback: Callable[[], None]) -> bool:
        del callback
        return False

    def exception(self, timeout: float | None = None) -> Exception:
        del timeout
        if self.cancelled():
            raise grpc.FutureCancelledError
        return self

    def result(self, timeout: float | None = None) -> NoReturn:
        raise self.exception(timeout)

    def traceback(self, timeout: float | None = None) -> Any:
        return self.exception(timeout).__traceback__

    def __next__(self) -> NoReturn:
        raise self


class UnsentAsyncCall(_Ended):
    """Raises its status wherever it is read or written."""

    async def code(self) -> grpc.StatusCode:
        return self._code

    async def details(self) -> str:
        return self._details

    debug_error_string = details

    async def initial_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata()

    trailing_metadata = initial_metadata

    async def read(self) -> NoReturn:
        if self.__cause__ is None:
            raise asyncio.CancelledError
        if self._code == grpc.StatusCode.INTERNAL:
            # gRPC has refused the call's arguments.
            raise self.__cause__
        empty = grpc.aio.Metadata
        raise grpc.aio.AioRpcError(self._code, empty(), empty(), self._details, self._details) from self.__cause__

    wait_for_connection = __anext__ = read

    async def write(self, _request: object) -> NoReturn:
        await self.read()

    async def done_writing(self) -> None:
        """Does nothing, as on any call that has ended."""

    def __aiter__(self) -> UnsentAsyncCall:
        return self

    def __await__(self) -> Generator[Any, None, Any]:
        return self.read().__await__()
