"""The cases of the table that every client library shares, and streams that never end."""

import asyncio
import json
import sqlite3
import tempfile
from contextlib import closing
from unittest import mock

from breakerd.call import streams
from breakerd.call.reading import Reading
from breakerd.outcome import outcomes
from breakerd.testing import FakeClient

from ..stage import ROOT, Stage, wait_for
from .test_outcomes import raised

TABLE = json.loads((ROOT.parent.parent / "tests/data/outcomes.json").read_text())


def expected(case):
    status = f"http_{case['status']}" if "status" in case else f"grpc_{case['code']}" if case in TABLE["grpc"] else None
    return getattr(outcomes, case["outcome"].upper()), case.get("kind", status if case["outcome"] == "ignored" else None)


def error_of(classes, *args, **attributes):
    """A driver's exception. `classes` names its class, after the base classes, each with its module if that matters."""
    kind = Exception
    for path in classes.split():
        module, _, name = path.rpartition(".")
        kind = type(name, (kind,), {"__module__": module or __name__, **attributes})
    return kind(*args)


def driver_errors():
    """Yields each case in the forms that drivers give it."""
    operational = "Error DatabaseError OperationalError"
    for case in TABLE["sql"]:
        state, message = case["sqlstate"], case["message"]
        yield case, error_of("PostgresError", message, sqlstate=state)
        yield case, error_of(operational, message, pgcode=state)
        yield case, error_of(operational, {"C": state, "M": message})
        yield case, error_of(operational, state, message)
    for case in TABLE["mysql"]:
        yield case, error_of(operational, case["number"], "a message")
        yield case, error_of("Error", errno=case["number"], sqlstate=case["sqlstate"], __module__="mysql.connector")
    for case in TABLE["sqlite"]:
        error = sqlite3.OperationalError("a message")
        error.sqlite_errorcode = case["code"]
        yield case, error
    for case in TABLE["redis"]:
        yield case, error_of("redis.RedisError redis.ResponseError", case["reply"].removeprefix("ERR "))
    for case in TABLE["mongodb"]:
        reply = {"code": case["code"]}
        yield case, error_of("pymongo.OperationFailure", **reply)
        yield case, error_of("pymongo.NotPrimaryError", details=reply)
        for writes, concerns in (([reply, {"code": 1}], [{"code": 64}]), ([], [reply])):
            details = {"writeErrors": writes, "writeConcernErrors": concerns}
            yield case, error_of("pymongo.BulkWriteError", code=65, details=details)
    for case in TABLE["aws"]:
        response = {"Error": {"Code": case["code"]}, "ResponseMetadata": {"HTTPStatusCode": case["status"]}}
        yield case, error_of("ClientError", response=response)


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
        wait_for("a flush", client.flush)
        self.assertEqual(agent.service("api")["window"]["failed"], 2)

    def test_errors_of_drivers_and_their_wrappers(self):
        for case, error in driver_errors():
            for each in (
                error,
                raised(error_of("DatabaseError OperationalError", "no connection"), error),
                error_of("DatabaseError", orig=error),
            ):
                self.assertEqual(outcomes.of_error(each)[:2], expected(case), case)

    def test_errors_without_a_code(self):
        for error, outcome, kind in (
            (error_of("django.core.exceptions.ObjectDoesNotExist shop.DoesNotExist"), "ignored", "no_rows"),
            (error_of("shop.DoesNotExist"), "failure", "does_not_exist"),
            (error_of("django.core.exceptions.PermissionDenied"), "ignored", "misuse"),
            (error_of("sqlalchemy.exc.SQLAlchemyError sqlalchemy.orm.exc.StaleDataError"), "ignored", "conflict"),
            (error_of("sqlalchemy.exc.SQLAlchemyError sqlalchemy.exc.TimeoutError"), "timeout", "pool_timeout"),
            (error_of("sqlalchemy.SQLAlchemyError sqlalchemy.DatabaseError", "connection refused"), "failure", "connect"),
            (raised(error_of("httpx.PoolTimeout"), TimeoutError()), "timeout", "pool_timeout"),
            (raised(error_of("psycopg_pool.PoolTimeout"), ConnectionRefusedError()), "failure", "connect"),
            (error_of("psycopg2.PoolError", "connection pool exhausted"), "timeout", "pool_timeout"),
            (error_of("redis.ConnectionError", "No connection available."), "timeout", "pool_timeout"),
            (raised(error_of("azure.CredentialUnavailableError"), TimeoutError()), "ignored", "no_credentials"),
            (error_of("pymongo.AutoReconnect", details=[]), "failure", "auto_reconnect"),
            (error_of("valkey.ValkeyError valkey.WatchError"), "ignored", "conflict"),
            (error_of("DatabaseError IntegrityError"), "ignored", "constraint"),
            (error_of("DatabaseError ProgrammingError"), "ignored", "misuse"),
            (error_of("DatabaseError", "EPIPE", "a message", sqlstate="HY000"), "failure", "database_error"),
            (error_of("IntegrityError", "a download has the wrong checksum"), "failure", "integrity_error"),
        ):
            self.assertEqual(outcomes.of_error(error)[:2], expected({"outcome": outcome, "kind": kind}))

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
            wait_for("a flush", client.flush)
            self.assertEqual(agent.service("database")["window"]["failed"], failed, policy)

    def test_sqlite_errors_have_their_primary_code(self):
        client = FakeClient()
        with tempfile.NamedTemporaryFile() as file, closing(sqlite3.connect(file.name)) as owner:
            owner.executescript("create table t (id unique); insert into t values (1)")
            with closing(sqlite3.connect(file.name, timeout=0)) as other:
                for statement in ("select 1 from nowhere", "select ?", "insert into t values (1)"):
                    self.assertRaises(sqlite3.Error, client.service("database").call, owner.execute, statement)
                self.assertRaises(sqlite3.Error, client.service("database").call, other.execute, "delete from t")
        expected = [("ignored", "sqlite_1"), ("ignored", "misuse"), ("ignored", "sqlite_19"), ("failure", "sqlite_5")]
        self.assertEqual(client.outcomes("database"), expected)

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
