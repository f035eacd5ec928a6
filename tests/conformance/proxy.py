"""A reverse proxy for HTTP/1.1 and HTTP/2 that records requests and injects faults."""

import asyncio
import threading
import time
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass, field
from functools import partial

import faults
import h2.config
import h2.connection
import h2.events
import h2.exceptions
import h11


def h2_connection(client_side):
    connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side, header_encoding="utf-8"))
    connection.initiate_connection()
    return connection


def send_data(connection, stream, data):
    for start in range(0, len(data), 16384):
        connection.send_data(stream, data[start : start + 16384])


def text(headers):
    return {name.decode(): value.decode() for name, value in headers}


def plain(headers):
    return [(name, value) for name, value in headers.items() if not name.startswith(":")]


@dataclass
class Exchange:
    """A request, whose `headers` include HTTP/2 pseudo-headers in both protocols."""

    node: str
    headers: dict
    body: bytes = b""
    was_answered: bool = False
    received_at: float = field(default_factory=time.monotonic)

    @property
    def is_grpc(self):
        return self.headers.get("content-type", "").startswith("application/grpc")

    @property
    def request_id(self):
        if not self.is_grpc:
            return self.headers.get("idempotency-key")
        # In these writes, the ID is the first field.
        writes = ("SetOptOut", "SetOptIn", "LinkIdentifiers", "ReportSignal", "ErasePerson")
        return self.body[7:43].decode() if self.headers[":path"].endswith(writes) else None

    async def forward(self):
        reader, writer = await asyncio.open_connection(*self.node.split(":"))
        with closing(writer):
            async for part in (self._forward_h2 if self.is_grpc else self._forward_h1)(reader, writer):
                yield part

    async def _forward_h1(self, reader, writer):
        connection = h11.Connection(h11.CLIENT)
        head = h11.Request(method=self.headers[":method"], target=self.headers[":path"], headers=plain(self.headers))
        writer.write(b"".join(map(connection.send, [head, h11.Data(self.body), h11.EndOfMessage()])))
        while not isinstance(event := connection.next_event(), h11.EndOfMessage):
            if event is h11.NEED_DATA:
                connection.receive_data(await reader.read(65536))
            elif isinstance(event, h11.Response):
                yield {":status": str(event.status_code)} | text(event.headers)
            else:
                yield bytes(event.data)

    async def _forward_h2(self, reader, writer):
        connection, unsent = h2_connection(True), self.body
        connection.send_headers(1, list(self.headers.items()))
        while True:
            if unsent is not None:
                window = connection.local_flow_control_window(1)
                send_data(connection, 1, unsent[:window])
                if not (unsent := unsent[window:] or None):
                    connection.end_stream(1)
            writer.write(connection.data_to_send())
            if not (data := await reader.read(65536)):
                raise ConnectionError
            for event in connection.receive_data(data):
                match event:
                    case h2.events.ResponseReceived() | h2.events.TrailersReceived():
                        yield dict(event.headers)
                    case h2.events.DataReceived():
                        connection.acknowledge_received_data(event.flow_controlled_length, 1)
                        yield event.data
                    case h2.events.StreamEnded():
                        return
                    case h2.events.StreamReset():
                        raise ConnectionError


class Proxy:
    """Listens on one port per node. Each request gets the next of `faults`, or else `fault`."""

    def __init__(self, nodes):
        self.faults, self.fault, self.exchanges, self.addresses = [], "none", [], []
        self._writers, self._silenced, self._servers = set(), set(), []
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()
        for node in nodes:
            self._servers.append(self._run(asyncio.start_server(partial(self._serve, node), "127.0.0.1", 0)))
            self.addresses.append(f"127.0.0.1:{self._servers[-1].sockets[0].getsockname()[1]}")

    def disconnect(self):
        async def abort():
            for writer in self._writers:
                writer.transport.abort()

        self._run(abort())

    def silence(self):
        """Drops all further responses on the open connections."""

        async def mark():
            self._silenced |= self._writers

        self._run(mark())

    def close(self):
        async def stop():
            for server in self._servers:
                server.close()
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

        self._run(stop())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def _respond(self, exchange, writer):
        self.exchanges.append(exchange)
        fault = getattr(faults, self.faults.pop(0) if self.faults else self.fault)
        async with aclosing(fault(exchange)) as parts:
            async for part in parts:
                exchange.was_answered |= isinstance(part, bytes) or part.get(":status") == "307"
                if writer not in self._silenced:
                    yield part

    async def _serve(self, node, reader, writer):
        self._writers.add(writer)
        expected = (ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError, h11.ProtocolError)
        with closing(writer), suppress(*expected):
            start = await reader.readexactly(3)
            await (self._serve_h2 if start == b"PRI" else self._serve_h1)(node, start, reader, writer)
        self._writers.discard(writer)

    async def _serve_h1(self, node, data, reader, writer):
        connection = h11.Connection(h11.SERVER)
        connection.receive_data(data)
        while not isinstance(event := connection.next_event(), h11.ConnectionClosed):
            if event is h11.NEED_DATA:
                connection.receive_data(await reader.read(65536))
            elif isinstance(event, h11.Request):
                exchange = Exchange(node, text([(b":method", event.method), (b":path", event.target), *event.headers]))
            elif isinstance(event, h11.Data):
                exchange.body += event.data
            else:
                async for part in self._respond(exchange, writer):
                    if isinstance(part, dict):
                        writer.write(
                            connection.send(h11.Response(status_code=int(part[":status"]), headers=plain(part)))
                        )
                    else:
                        writer.write(connection.send(h11.Data(part)))
                writer.write(connection.send(h11.EndOfMessage()))
                connection.start_next_cycle()

    async def _serve_h2(self, node, data, reader, writer):
        connection, exchanges, responses = h2_connection(False), {}, []

        async def respond(stream):
            try:
                async for part in self._respond(exchanges[stream], writer):
                    if isinstance(part, dict):
                        connection.send_headers(stream, list(part.items()), end_stream="grpc-status" in part)
                    else:
                        send_data(connection, stream, part)
                    writer.write(connection.data_to_send())
                    if isinstance(part, dict) and "grpc-status" in part:
                        return
                connection.end_stream(stream)
                writer.write(connection.data_to_send())
            except ConnectionError:
                writer.close()
            except h2.exceptions.StreamClosedError:
                pass  # The client has canceled the call.

        while data:
            for event in connection.receive_data(data):
                match event:
                    case h2.events.RequestReceived():
                        exchanges[event.stream_id] = Exchange(node, dict(event.headers))
                    case h2.events.DataReceived():
                        exchanges[event.stream_id].body += event.data
                        connection.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                    case h2.events.StreamEnded():
                        responses.append(asyncio.create_task(respond(event.stream_id)))
            writer.write(connection.data_to_send())
            data = await reader.read(65536)
