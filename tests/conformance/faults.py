"""The faults that the proxy injects.

A fault is an async generator that takes an `Exchange` and yields the response: its headers, its body in parts, and
for gRPC its trailers. Raising `ConnectionError` closes the client's connection.
"""

import asyncio
import base64
import json

from google.protobuf.any_pb2 import Any
from google.protobuf.duration_pb2 import Duration
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status
from refrain.v1.decision_pb2 import BatchCheckResponse, CheckResponse


async def none(exchange):
    async for part in exchange.forward():
        yield part


async def hang(exchange):
    await asyncio.Event().wait()
    yield


async def lose_response(exchange):
    async for _ in exchange.forward():
        pass
    raise ConnectionError
    yield


async def truncate(exchange):
    async for part in exchange.forward():
        if isinstance(part, bytes):
            yield part[:-3]
            raise ConnectionError
        yield part


def fixed(status, content_type, body):
    async def fault(exchange):
        yield {":status": str(status), "content-type": content_type, "content-length": str(len(body))}
        yield body

    return fault


bad_gateway = fixed(502, "text/html", b"<h1>Bad Gateway</h1>")
html_200 = fixed(200, "text/html", b"<h1>Sign in to allow access</h1>")
empty_200 = fixed(200, "application/json", b"")
foreign_allow = fixed(200, "application/json", b'{"decision":"allow","results":[{"decision":"allow"},{"ok":true}]}')


async def redirect(exchange):
    yield {":status": "307", "location": f"http://{exchange.node}{exchange.headers[':path']}"}


async def overloaded(exchange):
    if not exchange.is_grpc:
        yield {":status": "429", "content-type": "application/problem+json", "retry-after": "1"}
        problem = {"type": "urn:refrain:OVERLOADED", "status": 429, "reason": "OVERLOADED", "outcome": "not_applied"}
        yield json.dumps(problem).encode()
        return
    details = [Any(), Any()]
    details[0].Pack(ErrorInfo(reason="OVERLOADED", domain="refrain", metadata={"outcome": "not_applied"}))
    details[1].Pack(RetryInfo(retry_delay=Duration(seconds=1)))
    status = base64.b64encode(Status(code=8, details=details).SerializeToString()).decode().rstrip("=")
    yield {":status": "200", "content-type": "application/grpc", "grpc-status": "8", "grpc-status-details-bin": status}


def rewrite(change):
    """Returns a fault that passes the whole body through `change`."""

    async def fault(exchange):
        headers, *rest = [part async for part in exchange.forward()]
        yield {name: value for name, value in headers.items() if name != "content-length"}
        yield change(exchange, b"".join(part for part in rest if isinstance(part, bytes)))
        for trailers in rest:
            if isinstance(trailers, dict):
                yield trailers

    return fault


def edit_answers(rest, grpc, drop=0):
    """Returns a fault that sets fields in each decision, and removes `drop` items from a batch."""

    def change(exchange, body):
        is_batch = "batch" in exchange.headers[":path"].lower()
        if not exchange.is_grpc:
            response = json.loads(body)
            for answer in [item["ok"] for item in response["results"]] if is_batch else [response]:
                answer |= rest
            del response.get("results", [])[:drop]
            return json.dumps(response).encode()
        response = (BatchCheckResponse if is_batch else CheckResponse).FromString(body[5:])
        for answer in [item.ok for item in response.results] if is_batch else [response]:
            for name, value in grpc.items():
                setattr(answer, name, value)
        if drop:
            del response.results[:drop]
        return b"\0" + response.ByteSize().to_bytes(4) + response.SerializeToString()

    return rewrite(change)


truncate_cleanly = rewrite(lambda _, body: body[:-3])
unknown_decision = edit_answers({"decision": "allow_with_conditions"}, {"decision": 7})
missing_decision = edit_answers({"decision": None}, {"decision": 0})
old_revision = edit_answers({"revision": 1}, {"revision": 1})
drop_item = edit_answers({}, {}, drop=1)
