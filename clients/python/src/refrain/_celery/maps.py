"""Runs `map`, `starmap` and `chunks` of guarded tasks. Celery's own loop stops at the first exception."""

import time
from collections.abc import Callable
from functools import wraps
from typing import Any

from celery.exceptions import Retry

from .._background import log
from .._decision import Denied
from .._error import Error
from .attempt import Attempt
from .restarts import exhausted, requeue

# Request key for a list to which the guard appends its attempts.
ATTEMPTS = "refrain_attempts"
# Signature option with the results and failed positions of the items that a requeued map has finished.
_PROGRESS = "refrain_progress"


def install(app: Any) -> None:
    for name in ("celery.map", "celery.starmap"):
        # `app.tasks` would finalize the application early. Finalizing binds each task again, which repeats this call.
        mapper = app._tasks.get(name)
        if mapper is not None and not hasattr(mapper, "refrain_installed"):
            mapper.run, mapper.refrain_installed = _wrap(mapper, mapper.run), True


def _wrap(mapper: Any, original: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(original)
    def run(task: Any, it: Any) -> Any:
        signature = mapper.app.signature(task)
        return _map(mapper, signature, list(it)) if hasattr(signature.type, "refrain_guards") else original(task, it)

    return run


def _map(mapper: Any, signature: Any, items: list[Any]) -> list[Any]:
    task, request = signature.type, mapper.request
    results, failed = signature.options.get(_PROGRESS, ([], []))
    index, retries = 0, request.retries
    while index < len(items):
        attempts: list[Attempt] = []
        result = None
        task.push_request(**{ATTEMPTS: attempts})
        try:
            result = task(items[index]) if mapper.name == "celery.map" else task(*items[index])
        except Denied as denied:
            log.info("dropped an item of task %s: %s", task.name, denied.reason)
        except Exception as error:
            if not attempts:
                raise
            began = attempts[0].began
            if isinstance(error, Error) and attempts[0].can_recover(error):
                if request.is_eager or request.called_directly:
                    raise
                if not (began and exhausted(task, retries)):
                    retries += began
                    rest = {"task": signature.set(**{_PROGRESS: (results, failed)}), "it": items[index:]}
                    if requeue(mapper, request, kwargs=rest, countdown=task.refrain_retry_after, retries=retries):
                        raise Retry(exc=error, when=task.refrain_retry_after) from None
                    # The broker no longer has the message, so giving up would lose the remaining items.
                    time.sleep(task.refrain_retry_after)
                    continue
            elif began:
                raise
            failed.append(f"{len(results) + 1} ({error.reason if isinstance(error, Error) else type(error).__name__})")
        finally:
            task.pop_request()
        results.append(result)
        index, retries = index + 1, 0
    if failed:
        raise Error("ITEMS_FAILED", f"{task.name} finished all items except these, counted from 1: {', '.join(failed)}")
    return list(results)
