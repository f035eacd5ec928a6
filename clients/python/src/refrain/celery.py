"""Celery tasks that run only while processing the person's data is allowed."""

from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any, NoReturn, Unpack

from celery import Task
from celery.exceptions import Ignore, Reject, Retry
from celery.signals import task_received

from ._background import log
from ._checks import CheckOptions
from ._decision import Denied
from ._error import Error
from ._guard import PermitSource
from ._identifier import Person
from ._interrupt import run_while
from ._permit import Permit
from ._waiting import REVOKED, Guard, Waiting

__all__ = ["current_permit", "guarded"]

_current: ContextVar[Permit] = ContextVar("the permit of a guarded task")
_waiting = Waiting()


def current_permit() -> Permit:
    """Returns the permit of the currently running guarded task."""
    return _current.get()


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

    The `person` callback receives the task's arguments and returns the identifiers to check. The callback also runs in
    the worker's main process, so that an opt-out can revoke waiting tasks early.

    If the check returns DENY, the task is revoked. If the check fails with an error, the task is requeued to run after
    `retry_after` seconds. With `interrupt=False`, a running task stops only when it calls `current_permit().require()`.
    """

    def run(permit: Permit, work: Callable[[], Any]) -> Any:
        before = _current.set(permit)
        try:
            with permit:
                return run_while(permit, work) if interrupt else work()
        finally:
            _current.reset(before)

    class Guarded(Task):  # type: ignore[misc]
        # The broker must keep the message until the task is done or has been queued again.
        acks_late = True
        reject_on_worker_lost = True
        dont_autoretry_for = (Denied, Error)
        refrain_guard = Guard(person, partial(client.check_many, purpose=purpose, **options))

        def __call__(self, *args: Any, **kwargs: Any) -> Any:
            direct = self.request.called_directly
            work = partial(super().__call__ if direct else self.run, *args, **kwargs)
            if reason := self.request.get(REVOKED):
                _drop(self, Denied(reason))
            identifiers = person(*args, **kwargs)
            if direct or self.request.is_eager:
                return run(client.permit(identifiers, purpose, **options), work)
            permit = None
            try:
                permit = client.permit(identifiers, purpose, **options)
                return run(permit, work)
            except Denied as denied:
                if permit is not None and permit.decision.error is not None:
                    raise  # The denial came from another check made by the task, not from this guard.
                _drop(self, denied)
            except Error as error:
                from_guard = permit is None or error is permit.decision.error
                # An operator can fix an expired token or a missing purpose, so requeue the task for those errors too.
                if error.temporary or (from_guard and not error.bad_identifier):
                    _requeue(self, error, retry_after)
                raise

    return Guarded


def _received(request: Any, **_: object) -> None:
    if guard := getattr(request.task, "refrain_guard", None):
        _waiting.add(request, guard)


task_received.connect(_received)


def _drop(task: Any, denied: Denied) -> NoReturn:
    log.info("dropped task %s: %s", task.name, denied.reason)
    task.backend.mark_as_revoked(
        task.request.id, denied.reason, request=task.request, store_result=not task.ignore_result
    )
    raise Ignore from None


def _requeue(task: Any, error: Error, seconds: float) -> NoReturn:
    # Avoid `task.retry`, which would exhaust `max_retries` and then discard the task.
    signature = task.signature_from_request(countdown=seconds, retries=task.request.retries)
    try:
        signature.apply_async(argsrepr=task.request.get("argsrepr"), kwargsrepr=task.request.get("kwargsrepr"))
    except Exception as cause:
        raise Reject(f"cannot requeue the task: {type(cause).__name__}", requeue=True) from cause
    raise Retry(exc=error, when=seconds) from None
