"""The cases of the table that every client library shares."""

import json
import sqlite3
import tempfile
from contextlib import closing
from unittest import mock

from breakerd.call.reading import Reading
from breakerd.outcome import outcomes
from breakerd.testing import FakeClient

from ..stage import ROOT, Stage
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


class OutcomeTable(Stage):
    def test_statuses(self):
        self.assertEqual([outcomes.of_status(case["status"])[:2] for case in TABLE["http"]], list(map(expected, TABLE["http"])))
        self.assertEqual([outcomes.of_grpc(case["code"])[:2] for case in TABLE["grpc"]], list(map(expected, TABLE["grpc"])))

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
