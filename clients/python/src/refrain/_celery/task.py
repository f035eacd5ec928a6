"""The base class of guarded tasks."""

import inspect
from collections.abc import Callable
from functools import wraps
from typing import Any, Self

from celery import VERSION, Task, states
from celery.exceptions import Ignore, Reject, Retry
from celery.result import EagerResult
from celery.utils.imports import symbol_by_name

from .._background import log
from .._decision import Denied
from .._error import Error
from . import canvas, maps, outcome
from .attempt import Attempt, current
from .redelivery import Starts
from .restarts import EXHAUSTED, CountingRequest, exhausted, process_lost, requeue
from .waiting import REVOKED


class _Redeliver(Reject, Ignore):  # type: ignore[misc]
    """A `Reject` that passes through `autoretry_for`, which exempts `Ignore`."""


class GuardedTask(Task):  # type: ignore[misc]
    # The broker must keep the message until the task is done or has been queued again.
    acks_late = True
    reject_on_worker_lost = True

    # Task classes often override `__init__` and `__call__` without calling `super`.
    def __new__(cls, *_: Any, **__: Any) -> Self:
        if "refrain_guard" in vars(cls):
            raise TypeError("guarded(...) is a base class, not a decorator; use @app.task(base=guarded(...))")
        _inherit_application_class(cls)
        outcome.enforce(cls)
        task: Self = super().__new__(cls)
        task.refrain_guards = [vars(base)["refrain_guard"] for base in cls.__mro__ if "refrain_guard" in vars(base)]
        task.refrain_retry_after = min(guard.retry_after for guard in task.refrain_guards)
        task.dont_autoretry_for = (*getattr(cls, "dont_autoretry_for", ()), Denied, Error)
        # An instance attribute takes precedence over the `run` of every class, in any order of inheritance.
        task.run = _guard(task, task.run)
        return task

    @classmethod
    def bind(cls, app: Any) -> Any:
        maps.install(app)
        return super().bind(app)

    def start_strategy(self, *args: Any, **kwargs: Any) -> Any:
        cls: Any = type(self)
        self.Request = type("Request", (CountingRequest, symbol_by_name(cls.Request)), {})
        return super().start_strategy(*args, **kwargs)

    def apply(self, *args: Any, **options: Any) -> Any:
        """Runs the task eagerly. Only this method can see the task's group, which an eager request omits."""
        # Earlier versions may continue an eager chain after an ignored step.
        if not options.get("group_id") or VERSION < (5, 7):
            return super().apply(*args, **options)
        try:
            result = super().apply(*args, **options)
            if not isinstance(result.result, Denied):
                return result
        except Denied:
            pass
        return EagerResult(options.get("task_id"), None, states.IGNORED)


def _inherit_application_class(cls: type) -> None:
    """Adds the class that `@app.task` would have used without the guard, unless the task specifies its own."""
    app = vars(cls).get("app")
    plain = all(base is Task or issubclass(base, GuardedTask) for base in cls.__mro__ if issubclass(base, Task))
    if app is not None and plain and app.Task not in cls.__mro__:
        cls.__bases__ += (app.Task,)


def _guard(task: Any, function: Callable[..., Any]) -> Callable[..., Any]:
    if inspect.iscoroutinefunction(function):
        raise TypeError("cannot guard an async task, which runs after its permit is closed; call asyncio.run inside it")

    @wraps(function)
    def run(*args: Any, **kwargs: Any) -> Any:
        outcome.raise_if_settled()
        request, attempt = task.request, Attempt(task.refrain_guards)
        request.get(maps.ATTEMPTS, []).append(attempt)
        # A task that calls itself still has the worker's request, which belongs to the outer call.
        if request.called_directly or request.is_eager or current.get(None):
            try:
                return attempt.run(function, args, kwargs)
            except (Denied, Error) as error:
                if request.get(maps.ATTEMPTS) and not current.get(None):
                    outcome.settle(error)
                raise
        try:
            if reason := request.get(REVOKED):
                raise Denied(reason)
            with Starts(task, request) as starts:
                if request.get(EXHAUSTED) or (starts.count and exhausted(task, request.retries - 1)):
                    raise outcome.settle(process_lost())
                return attempt.run(function, args, kwargs, starts.add)
        except Denied as denied:
            if not (attempt.denied_by_guard() or canvas.in_group(request)):
                raise
            log.info("dropped task %s: %s", task.name, denied.reason)
            canvas.drop(task, request, denied.reason)
            raise outcome.settle(Ignore()) from None
        except Error as error:
            if not attempt.can_recover(error) or (attempt.began and exhausted(task, request.retries)):
                raise
            if requeue(task, request, countdown=task.refrain_retry_after, retries=request.retries + attempt.began):
                raise outcome.settle(Retry(exc=error, when=task.refrain_retry_after)) from None
            raise outcome.settle(_Redeliver("cannot requeue the task", requeue=True)) from None

    return run
