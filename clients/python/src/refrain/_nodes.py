"""The connections of a client, and the attempts of one call. Runs on the background thread."""

import asyncio
import logging
import random
from collections.abc import Iterator
from time import monotonic
from typing import TypeVar

from google.protobuf.message import Message
from grpclib.client import Channel
from grpclib.const import Cardinality
from grpclib.exceptions import GRPCError

from ._error import TRANSPORT_ERRORS, Error, closed, from_transport
from ._settings import Settings

A = TypeVar("A", bound=Message)

# At DEBUG this library logs each header, and so the caller's token.
if logging.getLogger("hpack").level == logging.NOTSET:
    logging.getLogger("hpack").setLevel(logging.INFO)


def pauses() -> Iterator[float]:
    """Waits that double, each cut at random so that callers don't come back in step."""
    pause = 0.02
    while True:
        yield random.uniform(pause / 2, pause)
        pause = min(pause * 2, 1)


class Nodes:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.count = len(settings.endpoints)
        self.preferred = 0
        self.closed = False
        self._channels: dict[int, Channel] = {}

    def new_channel(self, at: int) -> Channel:
        endpoint = self.settings.endpoints[at]
        return Channel(endpoint.host, endpoint.port, ssl=endpoint.tls)

    def close(self) -> None:
        self.closed = True
        while self._channels:
            self._channels.popitem()[1].close()

    async def call(
        self, method: str, request: Message, answer: type[A], attempt_timeout: float | None = None
    ) -> tuple[A, float]:
        """Sends the request until it is answered. Also tells when the attempt that was answered began."""
        ends = monotonic() + self.settings.deadline
        # An attempt with hardly any time would only put the outcome in doubt.
        last_begin = ends - min(0.25, self.settings.deadline / 4)
        errors: list[Error] = []
        waits = pauses()
        at = self.preferred
        while True:
            sent = monotonic()
            limit = min(attempt_timeout or self.settings.attempt_timeout, ends - sent)
            try:
                # A task of its own: grpclib cancels the task whose call fails, which may confuse later timeouts in it.
                return await asyncio.create_task(self._attempt(at, method, request, answer, limit)), sent
            except Error as error:
                errors.append(error)
            if not errors[-1].temporary:
                break
            failed, at = at, (at + 1) % self.count
            if self.preferred == failed:
                self.preferred = at
            pause = 0.0
            if len(errors) % self.count == 0:
                pause = max(next(waits), min(error.retry_after for error in errors[-self.count :]))
            if monotonic() + pause >= last_begin:
                break
            await asyncio.sleep(pause)
        raise _summary(errors, getattr(request, "request_id", ""))

    async def _attempt(self, at: int, method: str, request: Message, answer: type[A], limit: float) -> A:
        if self.closed:
            raise closed()
        if at not in self._channels:
            self._channels[at] = self.new_channel(at)
        channel = self._channels[at]
        headers = self.settings.headers()
        ends = monotonic() + limit
        await self.connect(at, channel, limit)
        try:
            async with channel.request(
                f"/refrain.v1.{method}",
                Cardinality.UNARY_UNARY,
                type(request),
                answer,
                timeout=ends - monotonic(),
                metadata=headers,
            ) as stream:
                await stream.send_message(request, end=True)
                received = await stream.recv_message()
                await stream.recv_trailing_metadata()
        except TRANSPORT_ERRORS as cause:
            if not isinstance(cause, GRPCError) and self._channels.get(at) is channel:
                # The connection may be dead without a sign. Other calls on it still get their time.
                del self._channels[at]
                asyncio.get_running_loop().call_later(self.settings.deadline, channel.close)
            raise from_transport(cause) from None
        if received is None:
            raise from_transport(EOFError())
        return received

    async def connect(self, at: int, channel: Channel, limit: float) -> None:
        """A step of its own, because only its failure proves that nothing was sent."""
        try:
            async with asyncio.timeout(limit):
                await channel.__connect__()
        except OSError as cause:
            endpoint = self.settings.endpoints[at]
            message = f"cannot connect to {endpoint.host}:{endpoint.port}: {str(cause) or 'no answer'}"
            raise Error("CONNECTION_FAILED", message, "UNAVAILABLE") from None
        if self.closed:
            channel.close()
            raise closed()


def _summary(errors: list[Error], request_id: str) -> Error:
    """The last error that says more than a lack of time. No refusal takes back what an earlier attempt did."""
    error = next((it for it in reversed(errors) if it.reason != "CLIENT_DEADLINE"), errors[-1])
    error.request_id = request_id
    if not request_id:
        error.outcome = "not_applied"
    elif error.outcome == "not_applied" and any(it.outcome != "not_applied" for it in errors):
        error.outcome = "unknown"
    return error
