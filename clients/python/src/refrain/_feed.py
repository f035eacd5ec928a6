"""An event stream that resumes after connection and node failures. Runs on the background thread."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from time import monotonic
from typing import NoReturn

from grpclib.const import Cardinality

from ._background import log
from ._error import TRANSPORT_ERRORS, Error, closed, from_transport, invalid_response
from ._nodes import Nodes, backoff_delays
from .v1.types_pb2 import Event
from .v1.watch_pb2 import WatchRequest, WatchResponse

_HEARTBEAT_MS = 1000
_IDLE_TIMEOUT = 3.0


class Feed:
    def __init__(self, nodes: Nodes, from_revision: int, purposes: list[str]) -> None:
        settings = nodes.settings
        self.opened = asyncio.Event()
        """Set when the first event or heartbeat arrives. From then on, the feed has a revision to resume from."""
        self._nodes = nodes
        self._request = WatchRequest(
            from_revision=from_revision,
            purposes=purposes,
            namespaces=[settings.namespace or "default"],
            heartbeat_interval_ms=_HEARTBEAT_MS,
            service=settings.service,
            schema_version=settings.schema_version,
        )
        self._backoff = backoff_delays()
        self._rejections = 0
        self._connected = False
        self.stopped = False
        """Set before the feed's task is canceled, to make sure that `follow` exits.

        Cancellation alone is not enough: grpclib swallows it if the connection breaks at the same time.
        """

    async def follow(self, deliver: Callable[[Event], Awaitable[None]]) -> NoReturn:
        """Delivers events. Raises on a permanent error, or if no node opens the stream within the deadline."""
        deadline = monotonic() + self._nodes.settings.deadline
        index = self._nodes.preferred
        while not self.stopped:
            try:
                # Use a separate task to isolate grpclib's cancellation. See `Nodes.call`.
                await asyncio.create_task(self._read(index, deliver))
            except Error as error:
                pause = max(next(self._backoff), error.retry_after)
                if not self._should_retry(error) or (not self.opened.is_set() and monotonic() + pause >= deadline):
                    raise
                if self._connected:
                    log.warning("watch interrupted; reconnecting: %s", error)
                self._connected = False
            index = (index + 1) % self._nodes.count
            await asyncio.sleep(pause)
        raise closed()

    def _should_retry(self, error: Error) -> bool:
        # Another node may retain more of the journal or have a newer revision.
        if error.code in ("OUT_OF_RANGE", "FAILED_PRECONDITION"):
            self._rejections += 1
            return self._rejections < self._nodes.count
        self._rejections = 0
        return error.temporary

    async def _read(self, index: int, deliver: Callable[[Event], Awaitable[None]]) -> NoReturn:
        settings = self._nodes.settings
        # Use a dedicated connection, so that backpressure from a slow reader does not block check responses.
        with closing(self._nodes.new_channel(index)) as channel:
            timeout = settings.attempt_timeout
            await self._nodes.connect(index, channel, timeout)
            try:
                async with channel.request(
                    "/refrain.v1.WatchService/Watch",
                    Cardinality.UNARY_STREAM,
                    WatchRequest,
                    WatchResponse,
                    metadata=settings.headers(),
                ) as stream:
                    async with asyncio.timeout(timeout):
                        await stream.send_message(self._request, end=True)
                        await stream.recv_initial_metadata()
                    while True:
                        async with asyncio.timeout(_IDLE_TIMEOUT):
                            item = await stream.recv_message()
                            if item is None:
                                await stream.recv_trailing_metadata()
                                raise from_transport(EOFError())
                        if self._advance(item):
                            await deliver(item.event)
            except TRANSPORT_ERRORS as cause:
                raise from_transport(cause, needs_tls=channel.needs_tls) from None

    def _advance(self, item: WatchResponse) -> bool:
        """Advances the resume position and returns whether the item is a new event."""
        kind = item.WhichOneof("item")
        if kind not in ("event", "heartbeat"):
            # The unknown item could be an event, so skipping it is not safe.
            raise invalid_response("the watch returned an unknown item type; upgrade the client")
        self._backoff, self._rejections, self._connected = backoff_delays(), 0, True
        self.opened.set()
        revision = item.event.revision if kind == "event" else item.heartbeat.revision
        if revision < self._request.from_revision:
            return False
        self._request.from_revision = revision + 1
        return item.HasField("event")
