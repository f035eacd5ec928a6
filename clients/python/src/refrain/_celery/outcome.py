"""Enforces the guard's outcome if the `__call__` of the application's task class catches exceptions.

Such a class could otherwise retry a task that is already requeued or revoked, or report it as successful.
"""

from contextvars import ContextVar
from functools import wraps
from typing import Any

from celery import Task

_call: ContextVar[list[Exception]] = ContextVar("the outcome of the innermost task call")


def settle(error: Exception) -> Exception:
    """Records the exception with which the current call must end, and returns it."""
    _call.get([]).append(error)
    return error


def raise_if_settled() -> None:
    if outcome := _call.get(None):
        raise outcome[0] from None


def enforce(cls: Any) -> None:
    original_call, original_retry = cls.__call__, cls.retry
    if original_call is Task.__call__:
        return

    @wraps(original_call)
    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        # A subclass has its own wrapper.
        if type(self) is not cls:
            return original_call(self, *args, **kwargs)
        outcome: list[Exception] = []
        token = _call.set(outcome)
        try:
            result = original_call(self, *args, **kwargs)
        except Exception:
            if not outcome:
                raise
        finally:
            _call.reset(token)
        if outcome:
            raise outcome.pop() from None
        return result

    @wraps(original_retry)
    def retry(*args: Any, **kwargs: Any) -> Any:
        raise_if_settled()
        return original_retry(*args, **kwargs)

    if "refrain_enforced" not in vars(cls):
        cls.__call__, cls.retry, cls.refrain_enforced = call, retry, True
