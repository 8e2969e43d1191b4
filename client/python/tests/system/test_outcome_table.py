"""How the agent counts the cases of the shared table, and streams that never end."""

import asyncio
import sqlite3
from contextlib import closing
from unittest import mock

from breakerd.call import streams

from ..logic.test_outcome_table import error_of
from ..stage import Stage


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
    def test_a_policy_counts_an_ignored_status_only_by_its_number(self):
        agent = self.agent("exceptions: [http_402, ApiError]")
        client = self.client(agent)
        api = client.service("api")

        @api.guard
        def call(status):
            raise error_of("ApiError", "declined", status_code=status)

        for function in (call, api.guard(call), api.guard(call, classify=lambda _: "ignored")):
            for status in (402, 404):
                with self.assertRaisesRegex(Exception, "declined"):
                    function(status)
        self.flush(client)
        self.assertEqual(agent.service("api")["window"]["failed"], 2)

    def test_sqlite_counts_only_when_full_unless_a_list_says_otherwise(self):
        statements = ("insert into t values (1)",) * 2 + ("select timeout", "insert into t values (zeroblob(99999))")
        for policy, failed in (
            ("", 1),
            ("exceptions: [IntegrityError]", 2),
            ("exceptions: [DatabaseError]", 4),
            ("exceptions: [constraint, sqlite_13]", 3),
            ("exceptions: [integrity_error, operational_error]", 4),
        ):
            agent = self.agent(policy)
            client = self.client(agent)
            with closing(sqlite3.connect(":memory:")) as connection:
                connection.executescript("create table t (id unique); insert into t values (1); pragma max_page_count = 3")
                for statement in statements:
                    self.assertRaises(sqlite3.Error, client.service("database").call, connection.execute, statement)
            self.flush(client)
            self.assertEqual(agent.service("database")["window"]["failed"], failed, policy)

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
