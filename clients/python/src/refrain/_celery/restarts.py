"""Requeues tasks. The count of restarts travels in the message, so it needs no result backend."""

from typing import Any

from celery.app.task import Context
from celery.exceptions import MaxRetriesExceededError, Reject
from celery.worker.request import Request

from .._background import log

# Header of a task that lost its process with no retries left.
EXHAUSTED = "refrain_exhausted"


def exhausted(task: Any, retries: int) -> bool:
    limit = getattr(task, "retry_kwargs", {}).get("max_retries", task.max_retries)
    return limit is not None and retries >= limit


def process_lost() -> Any:
    # Celery would redeliver the message after a `WorkerLostError`.
    return MaxRetriesExceededError("the task's process was lost, and max_retries allows no restart")


def requeue(task: Any, request: Any, **options: Any) -> bool:
    """Publishes a copy of the request, and returns whether that succeeded.

    `task.retry` would count every copy against `max_retries`, and discard the task if the broker is unavailable.
    """
    try:
        signature = task.signature_from_request(request, **options)
        signature.apply_async(argsrepr=request.get("argsrepr"), kwargsrepr=request.get("kwargsrepr"))
    except Exception as error:  # noqa: BLE001
        log.warning("cannot requeue task %s: %s", task.name, type(error).__name__)
        return False
    return True


def context(request: Any) -> Any:
    """Converts a request in the worker's main process to the form that a running task has."""
    return Context(request.request_dict, **(request._payload[2] or {}))


class CountingRequest(Request):  # type: ignore[misc]
    """A request that counts the loss of its process as a retry. Celery would redeliver it without limit."""

    _lost = False

    def on_failure(self, exc_info: Any, *args: Any, **kwargs: Any) -> Any:
        self._lost = not issubclass(exc_info.type, Reject)
        return super().on_failure(exc_info, *args, **kwargs)

    def reject(self, requeue: bool = False) -> None:
        if requeue and self._lost and not self.acknowledged and self._restart():
            self.acknowledge()
        else:
            super().reject(requeue=requeue)

    def _restart(self) -> bool:
        task, request = self.task, context(self)
        if request.get(EXHAUSTED):
            # The process is lost before it reaches the guard, for example in the task's class.
            task.backend.mark_as_failure(self.id, process_lost(), request=request, store_result=self.store_errors)
            return True
        if exhausted(task, request.retries):
            # The copy fails in the pool without running, which triggers all of the application's failure handlers.
            request.headers = {**(request.headers or {}), EXHAUSTED: True}
            return requeue(task, request)
        return requeue(task, request, countdown=task.refrain_retry_after, retries=request.retries + 1)
