"""Following the events over broken connections and lost nodes. Runs on the background thread."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from time import monotonic
from typing import NoReturn

from grpclib.const import Cardinality

from ._background import log
from ._error import TRANSPORT_ERRORS, Error, closed, from_transport, invalid_answer
from ._nodes import Nodes, pauses
from .v1.types_pb2 import Event
from .v1.watch_pb2 import WatchRequest, WatchResponse

_HEARTBEAT_MS = 1000
_SILENCE_MAX = 3.0


class Feed:
    def __init__(self, nodes: Nodes, from_revision: int, purposes: list[str]) -> None:
        settings = nodes.settings
        self.opened = asyncio.Event()
        """Set by the first item: from then on the feed knows where to resume."""
        self._nodes = nodes
        self._request = WatchRequest(
            from_revision=from_revision,
            purposes=purposes,
            namespaces=[settings.namespace or "default"],
            heartbeat_interval_ms=_HEARTBEAT_MS,
            service=settings.service,
            schema_version=settings.schema_version,
        )
        self._pauses = pauses()
        self._refusals = 0
        self._flowing = False
        self.stopped = False
        """Set before a cancellation, which grpclib hides if the connection breaks at the same time."""

    async def follow(self, deliver: Callable[[Event], Awaitable[None]]) -> NoReturn:
        """Ends if no node opens the feed within the deadline, or with a refusal that no retry can change."""
        ends = monotonic() + self._nodes.settings.deadline
        at = self._nodes.preferred
        while not self.stopped:
            try:
                # A task of its own, for the reason in `Nodes.call`.
                await asyncio.create_task(self._read(at, deliver))
            except Error as error:
                pause = max(next(self._pauses), error.retry_after)
                if not self._is_hopeful(error) or (not self.opened.is_set() and monotonic() + pause >= ends):
                    raise
                if self._flowing:
                    log.warning("the watch broke off and will be resumed: %s", error)
                self._flowing = False
            at = (at + 1) % self._nodes.count
            await asyncio.sleep(pause)
        raise closed()

    def _is_hopeful(self, error: Error) -> bool:
        # Another node may keep more of the journal, or be further.
        if error.code in ("OUT_OF_RANGE", "FAILED_PRECONDITION"):
            self._refusals += 1
            return self._refusals < self._nodes.count
        self._refusals = 0
        return error.temporary

    async def _read(self, at: int, deliver: Callable[[Event], Awaitable[None]]) -> NoReturn:
        settings = self._nodes.settings
        # A connection of its own: what a slow reader leaves unread would hold up the answers to checks.
        with closing(self._nodes.new_channel(at)) as channel:
            limit = settings.attempt_timeout
            await self._nodes.connect(at, channel, limit)
            try:
                async with channel.request(
                    "/refrain.v1.WatchService/Watch",
                    Cardinality.UNARY_STREAM,
                    WatchRequest,
                    WatchResponse,
                    metadata=settings.headers(),
                ) as stream:
                    async with asyncio.timeout(limit):
                        await stream.send_message(self._request, end=True)
                        await stream.recv_initial_metadata()
                    while True:
                        async with asyncio.timeout(_SILENCE_MAX):
                            item = await stream.recv_message()
                            if item is None:
                                await stream.recv_trailing_metadata()
                                raise from_transport(EOFError())
                        if self._advance(item):
                            await deliver(item.event)
            except TRANSPORT_ERRORS as cause:
                raise from_transport(cause) from None

    def _advance(self, item: WatchResponse) -> bool:
        """Whether the item is an event that didn't come before."""
        kind = item.WhichOneof("item")
        if kind not in ("event", "heartbeat"):
            # It could be an event, which going on would lose.
            raise invalid_answer("the feed holds an item that this client doesn't know; use a newer client")
        self._pauses, self._refusals, self._flowing = pauses(), 0, True
        self.opened.set()
        revision = item.event.revision if kind == "event" else item.heartbeat.revision
        if revision < self._request.from_revision:
            return False
        self._request.from_revision = revision + 1
        return item.HasField("event")
