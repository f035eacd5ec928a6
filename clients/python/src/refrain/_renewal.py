"""Checks all live permits again and again. Runs on the background thread.

The watch only says when to ask. Links, lists and defaults all bear on a decision, and only the cluster knows how.
"""

import asyncio
from contextlib import suppress
from itertools import islice
from time import monotonic

from ._background import log
from ._checks import batches, check, check_batch
from ._decision import Decision
from ._error import Error, closed
from ._feed import Feed
from ._nodes import Nodes
from ._permit import Permit
from .v1.decision_pb2 import CheckRequest

PERMITS_MAX = 10_000
_CALLBACK_THREADS = 16
_GAP_MIN = 0.05
_GAP_MAX = 1.0
_WATCH_AGAIN_AFTER_REFUSAL = 60.0


class Renewal:
    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._life = nodes.settings.permit_life
        # A permit counts until its callbacks are done, which bounds those that wait for a thread too.
        self._permits: dict[asyncio.Task[None], tuple[Permit, CheckRequest]] = {}
        self._callbacks = asyncio.Semaphore(_CALLBACK_THREADS)
        self._changed = asyncio.Event()
        self._events = 0
        self._rounds: asyncio.Task[None] | None = None

    async def permit(self, asked: CheckRequest) -> Permit:
        events = self._events
        decision, sent = await check(self._nodes, asked)
        permit = Permit(decision, sent + self._life)
        permit.require()
        if len(self._permits) >= PERMITS_MAX:
            raise Error("TOO_MANY_PERMITS", "close the permits whose work is done", "RESOURCE_EXHAUSTED")
        ending = asyncio.create_task(permit._call_back_at_end(self._callbacks))
        self._permits[ending] = permit, asked
        ending.add_done_callback(self._permits.pop)
        if events != self._events or monotonic() - sent > _GAP_MAX:
            # A round went by while the answer was on its way.
            self._changed.set()
        if decision.answer is not None and (self._rounds is None or self._rounds.done()):
            self._rounds = asyncio.create_task(self._run(decision.answer.revision + 1))
        return permit

    def close(self) -> None:
        for permit, _ in self._permits.values():
            permit._update(Decision(error=closed()), 0)
        self._changed.set()

    async def _run(self, from_revision: int) -> None:
        feed = Feed(self._nodes, from_revision, [])
        watch = asyncio.create_task(self._watch(feed))
        began, took = monotonic(), 0.0
        try:
            while self._permits:
                with suppress(TimeoutError):
                    async with asyncio.timeout(began + _GAP_MAX - monotonic()):
                        await asyncio.sleep(max(_GAP_MIN, 4 * took))
                        await self._changed.wait()
                self._changed.clear()
                began = monotonic()
                await self._round()
                took = monotonic() - began
        finally:
            feed.stopped = True
            watch.cancel()

    async def _round(self) -> None:
        live = {permit: asked for permit, asked in self._permits.values() if permit}
        permits = iter(live)
        # A silent node must leave time to ask another before the permits lapse.
        limit = min(self._nodes.settings.attempt_timeout, self._life / min(self._nodes.count * 2, 4))
        for batch in batches(live.values()):
            try:
                decisions, sent = await check_batch(self._nodes, batch, limit)
            except Error as error:
                log.warning("permits could not be renewed: %s", error)
                if error.temporary:
                    return
                decisions, sent = [Decision(error=error)] * len(batch), 0
            for permit, decision in zip(islice(permits, len(batch)), decisions, strict=True):
                if decision.error is None or not decision.error.temporary:
                    permit._update(decision, sent + self._life)

    async def _watch(self, feed: Feed) -> None:
        while not feed.stopped:
            try:
                await feed.follow(self._note)
            except Error as error:
                log.info("no watch, so permits are checked once a second: %s", error)
                await asyncio.sleep(_GAP_MAX if error.temporary else _WATCH_AGAIN_AFTER_REFUSAL)

    async def _note(self, _: object) -> None:
        self._events += 1
        self._changed.set()
        # A flood of events must leave the rounds their turn.
        await asyncio.sleep(0)
