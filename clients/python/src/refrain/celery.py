"""Celery tasks that run only while processing the person's data is allowed."""

from collections.abc import Callable
from typing import Any, Unpack

from ._celery.attempt import Guard, current
from ._celery.task import GuardedTask
from ._checks import CheckOptions
from ._guard import PermitSource
from ._identifier import Person
from ._permit import Permit

__all__ = ["current_permit", "guarded"]


def current_permit() -> Permit:
    """Returns the permit of the currently running guarded task. It covers all of the task's guards."""
    return current.get().permit


def guarded(
    client: PermitSource,
    purpose: str,
    person: Callable[..., Person],
    *,
    interrupt: bool = True,
    retry_after: float = 10,
    **options: Unpack[CheckOptions],
) -> type[Any]:
    """Returns a base class for `@app.task(base=...)` that runs the task only while `purpose` is allowed.

    The task keeps the application's task class. To use another class or several guards, inherit from them in any order.

    The `person` callback receives the task's arguments and returns the identifiers to check. The callback also runs in
    the worker's main process, so that an opt-out can revoke waiting tasks early.

    If the check returns DENY, the task is revoked, or has the result `None` if it is part of a group, chord or map. If
    the check fails with an error, the task is requeued to run after `retry_after` seconds. With `interrupt=False`, a
    running task stops only when it calls `current_permit().require()`.
    """

    class Guarded(GuardedTask):
        refrain_guard = Guard(client, purpose, person, interrupt, retry_after, options)

    return Guarded
