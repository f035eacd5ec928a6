"""Revokes tasks waiting in a Celery worker when the person opts out. Runs in the worker's main process.

This module is an optimization that revokes tasks early. Correctness does not depend on it, because every task is also
checked when it starts.
"""

import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

from celery.signals import task_received

from .._background import log
from .._identifier import Person
from . import canvas
from .attempt import Guard
from .restarts import context

# Key that marks a message as revoked. Celery's `revoke` works by task ID, so it would also drop a later task that
# reuses the ID.
REVOKED = "refrain_revoked"
_INTERVAL_MIN = 1.0
_LOOKUP_TTL = 300.0


class _Lookup:
    """The cached result of a guard's `person` callback, which may query a database."""

    def __init__(self, guard: Guard) -> None:
        self.guard = guard
        self._person: Person | None = None
        self._expires = 0.0

    def get(self, request: Any, refresh: bool) -> Person | None:
        if refresh or time.monotonic() >= self._expires:
            self._person, self._expires = None, time.monotonic() + _LOOKUP_TTL
            # `person` may need a context that the task's class provides only when the task starts.
            with suppress(Exception):
                self._person = self.guard.person(*request.args, **request.kwargs)
        return self._person


class Waiting:
    def __init__(self) -> None:
        # Weak keys, so that requests are freed when the worker drops them.
        self._requests = WeakKeyDictionary[Any, list[_Lookup]]()
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, name="refrain-waiting", daemon=True)

    def add(self, request: Any, guards: list[Guard]) -> None:
        # Insert the key now. Adding it later could race with the thread that passes the task to the pool.
        request.request_dict[REVOKED] = ""
        with self._lock:
            self._requests[request] = [_Lookup(guard) for guard in guards]
            if self._thread.ident is None:
                self._thread.start()

    def _run(self) -> None:
        while True:
            started = time.monotonic()
            self._round()
            time.sleep(max(_INTERVAL_MIN, 4 * (time.monotonic() - started)))

    def _round(self) -> None:
        with self._lock:
            pending = [(request, lookup) for request, lookups in self._requests.items() for lookup in lookups]
        try:
            # Cached identifiers may no longer be the person's, so confirm each opt-out with current ones.
            for request, _ in _opted_out(list(_opted_out(pending, refresh=False)), refresh=True):
                if _is_waiting(request):
                    _revoke(request, "OPTED_OUT")
        except Exception as error:  # noqa: BLE001
            log.warning("waiting tasks could not be revoked: %s", type(error).__name__)


def _opted_out(pending: list[tuple[Any, _Lookup]], *, refresh: bool) -> Iterator[tuple[Any, _Lookup]]:
    by_guard = defaultdict[Guard, dict[tuple[Any, _Lookup], Person]](dict)
    for request, lookup in pending:
        if _is_waiting(request) and (person := lookup.get(request, refresh)) is not None:
            by_guard[lookup.guard][request, lookup] = person
    # Celery closes Django's connections only around tasks, so those of this thread would go stale.
    if database := sys.modules.get("django.db"):
        with suppress(Exception):
            database.connections.close_all()
    for guard, people in by_guard.items():
        try:
            decisions = guard.client.check_many(list(people.values()), guard.purpose, **guard.options)
            # Other denials, such as an unconfirmed opt-in, may be resolved before the task starts.
            yield from (entry for entry, one in zip(people, decisions, strict=True) if one.reason == "OPTED_OUT")
        except Exception as error:  # noqa: BLE001
            log.warning("waiting tasks could not be checked: %s", type(error).__name__)


def _is_waiting(request: Any) -> bool:
    return not (request.time_start or request.acknowledged or request.request_dict[REVOKED])


def _revoke(request: Any, reason: str) -> None:
    request.request_dict[REVOKED] = reason
    log.info("revoked waiting task %s: %s", request.name, reason)
    # The task is dropped again when it starts, and a chord must count it only once.
    if not canvas.in_group(revoked := context(request)):
        canvas.drop(request.task, revoked, reason)


def _received(request: Any, **_: object) -> None:
    if guards := getattr(request.task, "refrain_guards", None):
        _waiting.add(request, guards)


_waiting = Waiting()
task_received.connect(_received)
