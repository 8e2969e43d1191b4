"""The cases of the table that every client library shares, and streams that never end."""

import asyncio
import json
from unittest import mock

from breakerd import outcomes, streams
from breakerd.permit import Reading

from .stage import ROOT, Stage

TABLE = json.loads((ROOT.parent.parent / "tests/data/outcomes.json").read_text())


def expected(case):
    return getattr(outcomes, case["outcome"].upper()), case.get("kind")


class OpenStream:
    """A gRPC call whose headers have arrived, and which never ends."""

    def add_done_callback(self, _callback):
        pass

    def done(self):
        return False


class BlockingStream(OpenStream):
    def initial_metadata(self):
        return ()

    def __next__(self):
        return b""


class AsyncStream(OpenStream):
    async def initial_metadata(self):
        return ()

    def __aiter__(self):
        return self


class OutcomeTable(Stage):
    def test_statuses(self):
        self.assertEqual([outcomes.of_status(case["status"])[:2] for case in TABLE["http"]], list(map(expected, TABLE["http"])))
        self.assertEqual([outcomes.of_grpc(case["code"])[:2] for case in TABLE["grpc"]], list(map(expected, TABLE["grpc"])))

    def test_a_stream_is_reported_with_its_headers(self):
        for case in TABLE["streams"]:
            permit = mock.Mock()
            Reading.of_status(permit, case["status"], {"content-type": case["content_type"]})
            self.assertEqual(permit._established.called, case["established_by_headers"], case)

    def test_an_open_grpc_stream_is_a_success(self):
        agent = self.agent()
        payments = self.client(agent).service("payments")

        async def open_stream():
            payments.call(AsyncStream)
            await asyncio.to_thread(agent.counted, "payments", 2)

        with mock.patch.object(streams, "ESTABLISHED_AFTER", 0.01):
            payments.call(BlockingStream)
            asyncio.run(open_stream())
        self.assertEqual(agent.service("payments")["window"]["failed"], 0)
