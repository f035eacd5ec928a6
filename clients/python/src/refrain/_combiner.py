"""Combines concurrent checks into batches. Runs on the background thread.

A batch collects the checks of one event loop iteration, so batches grow with the load, and no check waits for a timer
or an earlier request. A batch is sealed before it is sent, which keeps every decision linearizable.

A batch is only a shared first attempt. A check that gets no decision from it continues as a single call, and therefore
has the same retries and error details as without combining, regardless of why the batch or the item failed.
"""

import asyncio
from contextvars import Context
from copy import deepcopy
from time import monotonic

from ._checks import BYTES_MAX, ITEMS_MAX, check, check_batch
from ._decision import Decision
from ._error import Error
from ._nodes import Nodes
from .v1.decision_pb2 import CheckRequest

# Seconds without batches after one has exceeded a quota. Permit renewals share that quota.
_QUOTA_PAUSE = 60


class _Batch:
    def __init__(self, nodes: Nodes) -> None:
        self._calls: dict[asyncio.Future[Decision | None], CheckRequest] = {}
        self._size = 0
        self._sealed = False
        # The task belongs to no caller, so it inherits neither their cancellation nor their context variables.
        self._task = asyncio.create_task(self._send(nodes), context=Context())

    def accepts(self, size: int) -> bool:
        return not self._sealed and len(self._calls) < ITEMS_MAX and self._size + size <= BYTES_MAX

    async def join(self, request: CheckRequest, size: int) -> Decision | None:
        """Returns the result of the shared attempt, or `None` if the check must be sent alone."""
        future: asyncio.Future[Decision | None] = self._task.get_loop().create_future()
        self._calls[future] = request
        self._size += size
        try:
            return await future
        finally:
            del self._calls[future]
            if not self._calls:
                self._sealed = True
                self._task.cancel()

    async def _send(self, nodes: Nodes) -> None:
        self._sealed = True
        calls = {future: request for future, request in self._calls.items() if not future.done()}
        decisions: list[Decision] = []
        try:
            if len(calls) > 1:
                decisions, _ = await check_batch(nodes, list(calls.values()), retry=False)
        except Error as error:
            decisions = [Decision(error=error)] * len(calls)
        finally:
            for index, future in enumerate(calls):
                if not future.done():
                    future.set_result(decisions[index] if decisions else None)


class Combiner:
    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._active = 0
        self._paused_until = 0.0
        # Keyed by `want_stamp`, because a node that waits for its signing key delays the whole batch.
        self._latest: dict[bool, _Batch] = {}

    async def check(self, request: CheckRequest) -> Decision:
        settings = self._nodes.settings
        deadline = monotonic() + settings.deadline
        self._active += 1
        try:
            combines = self._active > 1 and monotonic() >= self._paused_until
            if combines and (shared := await self._join(request)) is not None:
                if shared.error is None:
                    # Without a copy, a retained decision would keep the whole response in memory.
                    return Decision(deepcopy(shared.answer))
                if shared.error.reason == "PRINCIPAL_LIMIT":
                    self._paused_until = monotonic() + _QUOTA_PAUSE
                if shared.error.temporary and monotonic() >= deadline - settings.retry_margin:
                    # Raising an exception modifies it, so callers must not share one.
                    return Decision(error=deepcopy(shared.error))
            return (await check(self._nodes, request, deadline))[0]
        finally:
            self._active -= 1

    async def _join(self, request: CheckRequest) -> Decision | None:
        size = request.ByteSize()
        batch = self._latest.get(request.want_stamp)
        if batch is None or not batch.accepts(size):
            batch = self._latest[request.want_stamp] = _Batch(self._nodes)
        return await batch.join(request, size)
