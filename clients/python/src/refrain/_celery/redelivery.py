"""Counts the starts that ended with the loss of the whole worker, which leaves no process to requeue the task.

The broker also redelivers messages that were only prefetched, so starts are recorded in the result backend. To keep
ordinary tasks free of that cost, a message's first delivery is not recorded.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from uuid import NAMESPACE_URL, uuid5

from celery import states
from celery.backends.base import DisabledBackend
from celery.backends.rpc import RPCBackend

from .._background import log


class Starts:
    """The unfinished starts of a message. Entering adds them to the request's retries."""

    def __init__(self, task: Any, request: Any) -> None:
        self._task, self._request = task, request
        self._key = str(uuid5(NAMESPACE_URL, f"refrain:{request.id}:{request.retries}"))
        redelivered = (request.delivery_info or {}).get("redelivered")
        self._enabled = redelivered and not isinstance(task.backend, DisabledBackend | RPCBackend)
        self.count = 0

    def __enter__(self) -> "Starts":
        if self._enabled:
            with self._best_effort():
                self.count = int(self._task.backend.get_task_meta(self._key, cache=False).get("result") or 0)
        self._request.retries += self.count
        return self

    def add(self) -> None:
        if self._enabled:
            self.count += 1
            with self._best_effort():
                self._task.backend.store_result(self._key, self.count, states.STARTED)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if self.count and not isinstance(error, SystemExit):
            with self._best_effort():
                self._task.backend.forget(self._key)

    @contextmanager
    def _best_effort(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001
            log.warning("cannot count the restarts of task %s: %s", self._task.name, type(error).__name__)
