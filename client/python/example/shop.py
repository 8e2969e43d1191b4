"""A shop that keeps serving while its database or its API hangs."""

import math
import os

import requests
from flask import Flask, Response, abort, jsonify
from psycopg_pool import ConnectionPool

import breakerd
from breakerd_requests import BreakerAdapter

app = Flask(__name__)
app.wsgi_app = breakerd.WSGIMiddleware(app.wsgi_app)  # type: ignore[method-assign]
client = breakerd.Client()

http = requests.Session()
for scheme in ("http://", "https://"):
    http.mount(scheme, BreakerAdapter(client))

pool = ConnectionPool(
    os.environ["DATABASE_URL"],
    kwargs={"connect_timeout": 2, "options": "-c statement_timeout=10s"},
    max_size=8,
    timeout=2,
    reconnect_timeout=2,
    check=ConnectionPool.check_connection,
    open=True,
)
client.service("db", pool=pool.max_size)


@app.get("/")
def home() -> Response:
    return jsonify(shop="open")


@app.get("/rates")
def rates() -> Response:
    response = http.get(f"{os.environ['API_URL']}/rates", timeout=(2, 10))
    response.raise_for_status()
    return jsonify(response.json())


@app.get("/orders/<int:number>")
def order(number: int) -> Response:
    with client.service("db/orders").acquire(), pool.connection() as connection:
        row = connection.execute("SELECT item FROM orders WHERE id = %s", [number]).fetchone()
    if row is None:
        abort(404)
    return jsonify(item=row[0])


@app.errorhandler(breakerd.Rejected)
def unavailable(rejected: breakerd.Rejected) -> Response:
    app.logger.warning("%s", rejected)
    seconds = math.ceil(rejected.retry_after or 1)
    return Response("Try again later.\n", 503, {"Retry-After": str(seconds)})
