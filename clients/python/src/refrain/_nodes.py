"""Connections to the nodes, with retries and failover. Runs on the background thread."""

import asyncio
import logging
import random
from collections.abc import Iterator
from time import monotonic
from typing import TypeVar

from google.protobuf.message import Message
from grpclib.const import Cardinality
from grpclib.exceptions import GRPCError

from ._channel import Channel
from ._error import TRANSPORT_ERRORS, Error, closed, connect_failure, from_transport
from ._settings import Settings
from ._warnings import WarningLog

A = TypeVar("A", bound=Message)

# Seconds without any response after which a canceled call counts against its node.
_SILENCE = 0.05

# At DEBUG level, hpack logs every header, including the access token.
if logging.getLogger("hpack").level == logging.NOTSET:
    logging.getLogger("hpack").setLevel(logging.INFO)


def backoff_delays() -> Iterator[float]:
    """Yields exponential backoff delays with jitter."""
    pause = 0.02
    while True:
        yield random.uniform(pause / 2, pause)
        pause = min(pause * 2, 1)


class Nodes:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.count = len(settings.endpoints)
        self.preferred = 0
        self._answered_at = 0.0
        self.closed = False
        self.warnings = WarningLog()
        self._channels: dict[int, Channel] = {}

    def new_channel(self, index: int) -> Channel:
        endpoint = self.settings.endpoints[index]
        return Channel(endpoint.host, endpoint.port, ssl=endpoint.tls)

    def close(self) -> None:
        self.closed = True
        while self._channels:
            self._channels.popitem()[1].close()

    async def call(
        self,
        method: str,
        request: Message,
        response_type: type[A],
        attempt_timeout: float | None = None,
        *,
        idempotent: bool = True,
        retry: bool = True,
        deadline: float | None = None,
    ) -> tuple[A, float]:
        """Sends the request with retries. Returns the response and the start time of the successful attempt.

        A request that is not idempotent is retried only if it was certainly not applied. `deadline` is the
        monotonic time at which a call that began earlier must end.
        """
        deadline = deadline or monotonic() + self.settings.deadline
        # Do not start an attempt just before the deadline. It would probably time out and leave the outcome unknown.
        latest_start = deadline - self.settings.retry_margin
        errors: list[Error] = []
        delays = backoff_delays()
        index = self.preferred
        while True:
            sent = monotonic()
            timeout = min(attempt_timeout or self.settings.attempt_timeout, deadline - sent)
            try:
                # Use a separate task. grpclib cancels the task whose call fails, which can break later timeouts in that
                # task.
                return await asyncio.create_task(self._attempt(index, method, request, response_type, timeout)), sent
            except asyncio.CancelledError:
                # Callers with shorter timeouts of their own would otherwise never leave a hung node.
                if self.preferred == index and self._answered_at < sent < monotonic() - _SILENCE:
                    self.preferred = (index + 1) % self.count
                raise
            except Error as error:
                errors.append(error)
            if not errors[-1].temporary:
                break
            failed, index = index, (index + 1) % self.count
            if self.preferred == failed:
                self.preferred = index
            if not retry or (not idempotent and errors[-1].outcome == "unknown"):
                break
            pause = 0.0
            if len(errors) % self.count == 0:
                pause = max(next(delays), min(error.retry_after for error in errors[-self.count :]))
            if monotonic() + pause >= latest_start:
                break
            await asyncio.sleep(pause)
        request_id = getattr(request, "request_id", "")
        raise _final_error(errors, request_id, is_write=bool(request_id) or not idempotent)

    async def _attempt(self, index: int, method: str, request: Message, response_type: type[A], timeout: float) -> A:
        if self.closed:
            raise closed()
        if index not in self._channels:
            self._channels[index] = self.new_channel(index)
        channel = self._channels[index]
        headers = self.settings.headers()
        deadline = monotonic() + timeout
        await self.connect(index, channel, timeout)
        try:
            async with channel.request(
                f"/refrain.v1.{method}",
                Cardinality.UNARY_UNARY,
                type(request),
                response_type,
                timeout=deadline - monotonic(),
                metadata=headers,
            ) as stream:
                await stream.send_message(request, end=True)
                received = await stream.recv_message()
                await stream.recv_trailing_metadata()
        except TRANSPORT_ERRORS as cause:
            if not isinstance(cause, GRPCError) and self._channels.get(index) is channel:
                # The connection may be dead, so stop using it. Delay the close to let in-flight calls finish.
                del self._channels[index]
                asyncio.get_running_loop().call_later(self.settings.deadline, channel.close)
            raise from_transport(cause, needs_tls=channel.needs_tls) from None
        if received is None:
            raise from_transport(EOFError())
        self._answered_at = monotonic()
        self.warnings.record(received)
        return received

    async def connect(self, index: int, channel: Channel, timeout: float) -> None:
        """Opens the connection as a separate step before the request is sent.

        A failure in this step proves that the server never received the request. A later failure does not.
        """
        try:
            async with asyncio.timeout(timeout):
                await channel.__connect__()
        except OSError as cause:
            endpoint = self.settings.endpoints[index]
            detail = connect_failure(cause, uses_tls=endpoint.tls is not None)
            message = f"cannot connect to {endpoint.host}:{endpoint.port}: {detail}"
            raise Error("CONNECTION_FAILED", message, "UNAVAILABLE") from None
        if self.closed:
            channel.close()
            raise closed()


def _is_timeout(error: Error) -> bool:
    if error.reason == "CONNECTION_FAILED":
        return error.message.endswith("timed out")
    return error.reason == "CLIENT_DEADLINE"


def _final_error(errors: list[Error], request_id: str, *, is_write: bool) -> Error:
    """Selects the error to report: the most recent one, preferring any other error to a client timeout.

    If any attempt might have applied the write, a `not_applied` outcome is changed to `unknown`.
    """
    error = next((failure for failure in reversed(errors) if not _is_timeout(failure)), errors[-1])
    error.request_id = request_id
    if not is_write:
        error.outcome = "not_applied"
    elif error.outcome == "not_applied" and any(failure.outcome != "not_applied" for failure in errors):
        error.outcome = "unknown"
    return error
