"""A mock node with scripted responses, for faults that are hard to trigger on a real node."""

import socket
from collections.abc import Awaitable, Callable
from typing import Any

from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from refrain.v1.decision_pb2 import BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse
from refrain.v1.preference_pb2 import SetOptOutRequest, SetOptOutResponse
from refrain.v1.types_pb2 import DECISION_ALLOW


def responding_with(response: CheckResponse) -> Callable[[object], object]:
    def respond(request: object) -> object:
        if isinstance(request, BatchCheckRequest):
            return BatchCheckResponse(results=[BatchCheckItem(ok=response) for _ in request.items])
        return response

    return respond


allow = responding_with(CheckResponse(decision=DECISION_ALLOW))


def unavailable(_: object) -> object:
    return GRPCError(Status.UNAVAILABLE)


class MockNode:
    def __init__(self) -> None:
        self.respond: Callable[[object], object] = allow
        self.requests: list[Any] = []
        self._socket = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._socket.getsockname()[1]}"

    async def start(self) -> None:
        self._server = Server([self])
        await self._server.start(sock=self._socket)

    async def stop(self) -> None:
        self._server.close()

    async def _handle(self, stream: Stream[Any, Any]) -> None:
        request = await stream.recv_message()
        self.requests.append(request)
        response = self.respond(request)
        if isinstance(response, Awaitable):
            response = await response
        if isinstance(response, GRPCError):
            raise response
        await stream.send_message(response)

    def __mapping__(self) -> dict[str, Handler]:
        calls = {
            "DecisionService/Check": (CheckRequest, CheckResponse),
            "DecisionService/BatchCheck": (BatchCheckRequest, BatchCheckResponse),
            "PreferenceService/SetOptOut": (SetOptOutRequest, SetOptOutResponse),
        }
        return {
            f"/refrain.v1.{name}": Handler(self._handle, Cardinality.UNARY_UNARY, *types)
            for name, types in calls.items()
        }
