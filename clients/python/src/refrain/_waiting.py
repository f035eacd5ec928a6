"""Revokes the Celery tasks that wait in a worker once their person has opted out. Runs in the worker's main process.

It only brings the verdict forward: a task that it misses is checked at its turn, as every task is.
"""

import threading
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from weakref import WeakKeyDictionary

from celery import states
from celery.app.task import Context
from celery.exceptions import TaskRevokedError

from ._background import log
from ._decision import Decisions
from ._identifier import Person

# A mark on the message. Celery's own `revoke` goes by id, and so would drop a later task that is sent with the same.
REVOKED = "refrain_revoked"
_GAP_MIN = 1.0


@dataclass(frozen=True, eq=False)
class Guard:
    person: Callable[..., Person]
    check_many: Callable[[list[Person]], Decisions]


class Waiting:
    def __init__(self) -> None:
        # Weak, so that nothing is kept which the worker has let go.
        self._requests = WeakKeyDictionary[Any, Guard]()
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="refrain-waiting", daemon=True)

    def add(self, request: Any, guard: Guard) -> None:
        # Set now: a key that is added later could upset the thread that hands the task to the pool.
        request.request_dict[REVOKED] = ""
        with self._lock:
            self._requests[request] = guard
            if self._thread.ident is None:
                self._thread.start()

    def _run(self) -> None:
        while True:
            began = time.monotonic()
            self._round()
            time.sleep(max(_GAP_MIN, 4 * (time.monotonic() - began)))

    def _round(self) -> None:
        with self._lock:
            held = list(self._requests.items())
        asked = defaultdict[Guard, dict[Any, Person]](dict)
        for request, guard in held:
            if _waits(request):
                # A task whose arguments name nobody fails at its turn.
                with suppress(Exception):
                    asked[guard][request] = guard.person(*request.args, **request.kwargs)
        for guard, people in asked.items():
            try:
                for request, decision in zip(people, guard.check_many(list(people.values())), strict=True):
                    # Other denials may end before its turn, such as an opt-in that isn't confirmed yet.
                    if decision.reason == "OPTED_OUT" and _waits(request):
                        _revoke(request, decision.reason)
            except Exception as error:  # noqa: BLE001
                log.warning("waiting tasks could not be revoked: %s", type(error).__name__)


def _waits(request: Any) -> bool:
    return not (request.time_start or request.acknowledged or request.request_dict[REVOKED])


def _revoke(request: Any, reason: str) -> None:
    request.request_dict[REVOKED] = reason
    log.info("the waiting task %s is revoked: %s", request.name, reason)
    if not request.task.ignore_result:
        # Not `mark_as_revoked`, which comes at its turn: a chord would count the task twice.
        context = Context(request.request_dict)
        request.task.backend.store_result(request.id, TaskRevokedError(reason), states.REVOKED, request=context)
