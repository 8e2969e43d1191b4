"""Which faults of HTTP/2 make a connection bad."""

import asyncio
import json

import h2.config
import h2.connection
import h2.events

from breakerd.balance import upstreams
from breakerd.call.attempt_scope import AttemptScope, attempt_scope

from ..pods import for_each_client
from ..stage import wait_for


class ScriptedStreams:
    """The path lists what the server does: send the headers of a `body` or a `stream`, `finish`, or `reset`."""

    def setUp(self):
        super().setUp()
        self.states, self.requests = [], []
        self.pods.serve_http2 = self.serve

    def serve(self, line, seen):
        state = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False, header_encoding="ascii"))
        state.initiate_connection()
        self.states.append(state)
        while received := line.recv(65536):
            for event in state.receive_data(received):
                if isinstance(event, h2.events.RequestReceived):
                    self.requests.append(steps := dict(event.headers)[":path"].split("/"))
                    self.act(state, event.stream_id, steps, seen)
            line.sendall(state.data_to_send())

    def act(self, state, stream, steps, seen):
        if "body" in steps or "stream" in steps:
            state.send_headers(stream, [(":status", "200"), ("content-type", "text/event-stream" * ("stream" in steps))])
        if "finish" in steps:
            state.send_data(stream, json.dumps(seen).encode(), end_stream=True)
        if "reset" in steps:
            state.reset_stream(stream, 2)

    def connection(self, http):
        return self.connections(http, "body/finish")[0]


class Resets(ScriptedStreams):
    def test_a_reset_retires_before_and_after_the_headers(self):
        http = self.caller()
        for path in ("reset", "body/reset", "stream/reset"):
            before = self.connection(http)
            self.assertRaises(self.library.RemoteProtocolError, self.get, http, path)
            self.assertEqual(self.connection(http), before + 1, path)

    def test_a_stream_that_times_out_retires(self):
        self.connection(http := self.caller())
        response = self.finish(http.send(request := http.build_request("GET", f"https://{self.name}/stream"), stream=True))
        request.extensions["timeout"]["read"] = 0.01
        with self.assertRaises(self.library.ReadTimeout):
            self.finish(response.aread() if self.is_async else response.read())
        self.assertEqual(self.connection(http), 1)

    def test_closing_a_stream_retires_nothing(self):
        self.patch(upstreams.Upstream, is_hang=lambda *_: True)
        http = self.caller()
        response = self.finish(http.send(http.build_request("GET", f"https://{self.name}/stream"), stream=True))
        self.finish(response.aclose() if self.is_async else response.close())
        self.assertEqual(self.connection(http), 0)


class Setup(ScriptedStreams):
    def test_a_new_connection_needs_no_turn_of_the_loop_for_each_stream(self):
        async def turns_after_the_preface():
            turns, marks = 0, []

            async def trace(event, _):
                if event.endswith(("send_connection_init.complete", "send_request_headers.started")):
                    marks.append(turns)

            call = asyncio.ensure_future(http.get(f"https://{self.name}/body/finish", extensions={"trace": trace}))
            while not call.done():
                turns += 1
                await asyncio.sleep(0)
            return marks[1] - marks[0]

        http = self.caller()
        self.assertLess(self.finish(turns_after_the_preface()), 10)


class Losers(ScriptedStreams):
    def setUp(self):
        super().setUp()
        # A further connection might open before or after the loss.
        self.patch("breakerd_httpx.lanes", LANES_MAX=1)

    def lose(self, http):
        async def attempt():
            attempt_scope.set(scope)
            await http.get(f"https://{self.name}/hang", timeout=None)

        scope, calls = AttemptScope(), len(self.requests)
        call = asyncio.run_coroutine_threadsafe(attempt(), self.loop)
        wait_for("the request", lambda: len(self.requests) > calls)
        # A cancellation in the middle of a write would break the connection.
        self.connection(http)
        scope.lose(0)
        call.cancel()
        wait_for("its end", lambda: not any(each._usage.calls for each in http._transport._transport._pool.connections))

    def test_the_connection_of_a_loser_is_retired(self):
        self.connection(http := self.caller())
        self.lose(http)
        self.assertEqual(self.connection(http), 1)

    def test_without_a_token_it_gets_a_window_for_the_unread_answer(self):
        self.patch(upstreams, TOKENS_MAX=0)
        self.connection(http := self.caller())
        before = self.states[0].outbound_flow_control_window
        self.lose(http)
        self.assertEqual(self.connection(http), 0)
        self.assertGreater(self.states[0].outbound_flow_control_window, before + 2**24)


globals().update(for_each_client(Resets, is_http2=[True]))
globals().update(for_each_client(Setup, is_async=[True], is_http2=[True]))
globals().update(for_each_client(Losers, is_async=[True], is_http2=[True]))
