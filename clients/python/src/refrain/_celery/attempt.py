"""Runs a task's function under the permits of its guards."""

from collections.abc import Callable
from contextlib import ExitStack
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any

from .._background import loop
from .._checks import CheckOptions
from .._decision import Decision
from .._error import Error
from .._failure_log import FailureLog
from .._guard import PermitSource
from .._identifier import Person
from .._interrupt import run_while
from .._permit import Permit

current: ContextVar["Attempt"] = ContextVar("the running guarded task")
_failures = FailureLog()


@dataclass(frozen=True, eq=False)
class Guard:
    client: PermitSource
    purpose: str
    person: Callable[..., Person]
    interrupt: bool
    retry_after: float
    options: CheckOptions

    def permit(self, person: Person) -> Permit:
        try:
            return self.client.permit(person, self.purpose, **self.options)
        except Error as error:
            # The task is requeued until an operator fixes the cause, and Celery logs retries only at INFO.
            if not (error.temporary or error.bad_identifier):
                _failures.record(self.purpose, [Decision(error=error)])
            raise


class Attempt:
    """One call of a guarded function."""

    def __init__(self, guards: list[Guard]) -> None:
        # The first permit ends with any other, so it may interrupt the function only if all of them do.
        self._guards = sorted(guards, key=lambda guard: guard.interrupt)
        self._permits: list[Permit] = []
        self.began = False

    @property
    def permit(self) -> Permit:
        return next((permit for permit in self._permits if not permit), self._permits[0])

    def run(
        self,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        on_allowed: Callable[[], None] = lambda: None,
    ) -> Any:
        def begin() -> Any:
            self.permit.require()
            self.began = True
            return function(*args, **kwargs)

        work: Callable[[], Any] = begin
        with ExitStack() as stack:
            for guard in self._guards:
                permit = guard.permit(guard.person(*args, **kwargs))
                self._permits.append(stack.enter_context(permit))
                if guard.interrupt:
                    work = partial(run_while, permit, work)
            for permit in self._permits[1:]:
                permit.on_end(self._end_first)
            stack.callback(current.reset, current.set(self))
            on_allowed()
            return work()

    def _end_first(self, decision: Decision) -> None:
        loop().call_soon_threadsafe(self._permits[0]._update, decision, 0)

    def denied_by_guard(self) -> bool:
        """Returns whether the `Denied` raised by `run` came from a guard, and not from a check in the function."""
        return not self.began or any(permit.decision.error is None for permit in self._permits)

    def can_recover(self, error: Error) -> bool:
        """Returns whether a later attempt may avoid the error raised by `run`."""
        from_guard = not self.began or any(error is permit.decision.error for permit in self._permits)
        # An operator can fix an expired token or a missing purpose.
        return error.temporary or (from_guard and not error.bad_identifier)
