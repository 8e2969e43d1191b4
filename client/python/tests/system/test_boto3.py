"""The README's recipe for boto3, beside an unguarded twin. It calls only this test's servers, with dummy credentials."""

import io
import os
import socket
import ssl
from unittest import mock

import boto3
from botocore import exceptions
from botocore.config import Config

import breakerd
from breakerd.testing import FakeClient
from breakerd_requests import BreakerAdapter

from ..comparison import Comparison, Handler
from ..pods import certificate, tls_context
from ..silence import timeouts_await_silence
from ..stage import ROOT

ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "dummy",
    "AWS_SECRET_ACCESS_KEY": "dummy",
    "AWS_DEFAULT_REGION": "us-east-1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "BOTO_CONFIG": os.devnull,
}
BODY = b"<a>\nfour\n</a>\n"  # As long as the server's own. botocore takes an answer that is not XML for an error.
VARYING = ("authorization", "x-amz-date", "amz-sdk-invocation-id", "amz-sdk-request", "user-agent")


class Bucket(Handler):
    """An object's key selects the answer."""

    def answer(self):
        target, self.path = self.path, "/" + self.path.partition("?")[0].rpartition("/")[2]
        for name in VARYING:
            if name in self.headers:
                self.headers.replace_header(name, "varies")
        # A retry may use a new connection.
        self.number, self.requestline = 0, f"{self.command} {target}"
        super().answer()

    do_GET = do_HEAD = do_PUT = do_DELETE = answer


def download(key):
    return lambda s3: s3.get_object(Bucket="b", Key=key)["Body"].read()


def upload(key, body):
    return lambda s3: s3.put_object(Bucket="b", Key=key, Body=body())["ResponseMetadata"]


class Recipe(Comparison):
    def setUp(self):
        super().setUp()
        self.server.RequestHandlerClass = Bucket
        for patch in (
            mock.patch.dict(os.environ, ENVIRONMENT, clear=True),
            mock.patch("tests.comparison.BODY", BODY),
            mock.patch("botocore.retries.standard.ExponentialBackoff.delay_amount", lambda *_: 0),
        ):
            patch.start()
            self.addCleanup(patch.stop)
        self.aws = boto3.Session()

    def s3(self, client, url=None, verify=None, **options):
        """Returns a client of S3, guarded by the README's lines unless `client` is None."""
        config = Config(retries={"mode": "standard", "total_max_attempts": 2}, s3={"addressing_style": "path"}, **options)
        s3 = self.aws.client("s3", endpoint_url=url or self.server.url, verify=verify, config=config)
        if client:
            recipe = (ROOT / "README.md").read_text().split("## boto3")[1].split("```python\n")[1].split("```")[0]
            recipe = recipe.replace("balance=True))", "balance=True), verify)") if verify is not None else recipe
            names = {"s3": s3, "client": client, "verify": verify, "BreakerAdapter": self.adapter}
            exec(recipe, names)
        return s3

    def adapter(self, client, **options):
        self.latest = BreakerAdapter(client, lambda _: "web", **options)
        return self.latest

    def run_case(self, case, client):
        use, options = case if isinstance(case, tuple) else (case, {})
        s3 = self.s3(client, **options)
        try:
            return use(s3)
        except exceptions.ClientError as error:
            return error.response
        except exceptions.BotoCoreError as error:
            return type(error)
        finally:
            s3.close()
            if client:
                self.latest.close()

    def test_http(self):
        table = {
            "download": (download("a/../b c+ü//d"), "success"),
            "in pieces": (lambda s3: list(s3.get_object(Bucket="b", Key="chunks")["Body"].iter_lines()), "success"),
            "not decoded": (download("gzip"), "success"),
            "not found": (download("404"), "ignored"),
            "retried": (download("503"), "failure failure"),
            "upload": (upload("a", lambda: BODY), "success"),
            "retried file": (upload("500", lambda: io.BytesIO(BODY)), "failure failure"),
            "proxy": ((download("a"), {"url": "http://127.0.0.2", "proxies": {"http": self.server.url}}), "success"),
        }
        self.compare(table, self.run_case)

    def test_lost_connections(self):
        refusing = socket.socket()
        self.addCleanup(refusing.close)
        refusing.bind(("127.0.0.1", 0))
        table = {
            "reset": (download("reset"), "failure failure"),
            "broken answer": (lambda s3: s3.delete_object(Bucket="b", Key="broken-chunks"), "failure failure"),
            "refused": ((download("a"), {"url": f"http://127.0.0.1:{refusing.getsockname()[1]}"}), "failure failure"),
        }
        self.compare(table, self.run_case)

    def test_timeouts(self):
        # Linux drops further handshakes while a listener's queue is full.
        full = socket.create_server(("127.0.0.1", 0), backlog=0)
        self.addCleanup(full.close)
        self.addCleanup(socket.create_connection(full.getsockname()).close)
        quick, silent = {"read_timeout": 0.05}, {"url": f"http://127.0.0.1:{full.getsockname()[1]}", "connect_timeout": 0.1}
        table = {
            "connect timeout": ((download("a"), silent), "timeout timeout"),
            "timeout": ((download("hang"), quick), "timeout timeout"),
            "timeout in an answer": ((lambda s3: s3.delete_object(Bucket="b", Key="stall"), quick), "timeout timeout"),
            "timeout in a download": ((download("stall"), quick), "timeout"),
        }
        with timeouts_await_silence():
            self.compare(table, self.run_case)

    def test_https(self):
        context, resolve = tls_context(ssl.PROTOCOL_TLS_SERVER), socket.getaddrinfo

        class SecureBucket(Bucket):
            def __init__(self, line, *rest):
                try:
                    with context.wrap_socket(line, server_side=True) as secure:
                        super().__init__(secure, *rest)
                except OSError:
                    return

        self.server.RequestHandlerClass = SecureBucket
        mutual = {"url": f"https://api.test:{self.server.server_port}", "client_cert": certificate()}
        trusting = {**mutual, "verify": certificate()}
        table = {
            "client certificate": ((download("a"), trusting), "success"),
            "chunked upload": ((upload("a", lambda: io.BytesIO(BODY)), trusting), "success"),
            "unknown authority": ((download("a"), mutual), "failure failure"),
        }
        with mock.patch.object(socket, "getaddrinfo", lambda _, *rest, **named: resolve("127.0.0.1", *rest, **named)):
            self.compare(table, self.run_case)

    def test_an_upload_that_is_refused_before_its_body_raises_the_services_error(self):
        def refuse(handler):
            handler.close_connection, body = True, b"<Error><Code>AccessDenied</Code></Error>"
            handler.wfile.write(b"HTTP/1.1 403 No\r\nconnection: close\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body))

        body, client = io.BytesIO(b"x" * 20_000_000), FakeClient()
        with mock.patch.object(Bucket, "handle_expect_100", refuse), self.assertNoLogs("breakerd"):
            self.assertEqual(self.run_case(upload("a", lambda: body), client)["Error"]["Code"], "AccessDenied")
        self.assertEqual([outcome.result for outcome in client.outcomes("web")], ["ignored"])

    def test_the_signed_path_is_sent_although_requests_would_shorten_it(self):
        with mock.patch.object(BreakerAdapter, "request_url", lambda _, sent, _proxies: "/" + sent.path_url.lstrip("/")):
            s3 = self.s3(FakeClient())
            s3.meta.events.register("before-sign", lambda request, **_: setattr(request, "url", f"{self.server.url}//logs/a"))
            with mock.patch.object(Bucket, "do_GET", lambda handler: lines.append(handler.raw_requestline) or handler.answer()):
                lines = []
                download("a")(s3)
        self.assertEqual(lines, [b"GET //logs/a HTTP/1.1\r\n"])

    def test_a_rejection_is_retried_as_a_failure_to_connect(self):
        (client := FakeClient()).open_breaker("web")
        with self.assertRaises(exceptions.EndpointConnectionError) as caught:
            download("a")(self.s3(client))
        self.assertIsInstance(caught.exception.__cause__, breakerd.Rejected)
        self.assertEqual((client.rejections("web"), self.server.seen), (2, []))

    def test_a_truncated_download_raises_the_error_that_the_readme_names(self):
        self.assertIs(self.run_case(download("broken"), FakeClient()), exceptions.ResponseStreamingError)
