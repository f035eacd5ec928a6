"""The `requires` decorator and the interfaces that guards accept."""

import asyncio
import inspect
import sys
from collections.abc import Awaitable, Callable, Iterable
from functools import partial, wraps
from typing import Any, Protocol, TypeVar, Unpack, cast

from ._background import run, run_async
from ._checks import CheckOptions
from ._cookie import CookieHeader, cookie_denies
from ._decision import Decision, Decisions, Denied
from ._decorator_order import check_decorator_order
from ._gpc import GpcHeader, has_signal, request_has_signal
from ._identifier import Person
from ._permit import Permit

F = TypeVar("F", bound=Callable[..., Any])
_session_checks: set[object] = set()
# Before Python 3.12, only asyncio recognizes the mark on Django's async class-based views.
_is_async = inspect.iscoroutinefunction if sys.version_info >= (3, 12) else asyncio.iscoroutinefunction


class Checker(Protocol):
    """A source of decisions, such as `Client` or `testing.StubClient`."""

    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision: ...


class AsyncChecker(Protocol):
    """A source of decisions, such as `AsyncClient` or `testing.AsyncStubClient`."""

    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Awaitable[Decision]: ...


class PermitSource(Protocol):
    """The methods that `celery.guarded` needs, as in `Client` or `testing.StubClient`."""

    def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions: ...

    def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit: ...


def session_check(method: F) -> F:
    """Marks a method that only forwards to `Session.check`, which an async guard can await without a thread.

    The mark is on the method and not on the client, so that guards honor a `check` that a test has replaced.
    """
    _session_checks.add(method)
    return method


def requires(
    checker: Checker | AsyncChecker,
    purpose: str,
    person: Callable[..., Person],
    *,
    cookie: Callable[..., CookieHeader] | None = None,
    forward_gpc: Callable[..., GpcHeader] | None = None,
    **options: Unpack[CheckOptions],
) -> Callable[[F], F]:
    """Decorates a function as `Client.requires` does, with decisions from any object that has a `check` method."""
    if forward_gpc is not None and not callable(forward_gpc):
        raise TypeError("forward_gpc must be a function that returns the request's Sec-GPC header")
    if forward_gpc and not hasattr(checker, "report_signal"):
        raise TypeError("forward_gpc needs a checker with a report_signal method")
    reporter: Any = checker

    def check_options(args: tuple[Any, ...], kwargs: dict[str, Any]) -> CheckOptions:
        return {**options, "gpc": True} if request_has_signal((*args, *kwargs.values())) else options

    def enforce(decision: object, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        # The `require` method of an unconfigured mock would allow everyone.
        if not isinstance(decision, Decision):
            raise TypeError(f"check must return a Decision, not {type(decision).__name__}")
        decision.require()
        if cookie is None or decision.reason == "ESSENTIAL":
            return
        if cookie_denies(cookie(*args, **kwargs), purpose, signed_in=True):
            raise Denied("BROWSER_OPT_OUT")

    def decorate(function: F) -> F:
        check_decorator_order()
        if isinstance(function, staticmethod | classmethod):
            return cast(F, type(function)(decorate(function.__func__)))
        if not callable(function):
            raise TypeError("can only guard a function or method; put the guard directly above its definition")
        target = function.func if isinstance(function, partial) else function
        bodies = target, type(target).__call__
        if any(inspect.isgeneratorfunction(body) or inspect.isasyncgenfunction(body) for body in bodies):
            raise TypeError("cannot guard a generator, which keeps running after the check; use a permit inside it")

        def guarded(*args: Any, **kwargs: Any) -> Any:
            identifiers = person(*args, **kwargs)
            if forward_gpc and has_signal(forward_gpc(*args, **kwargs)):
                _wait(reporter.report_signal(identifiers))
            enforce(_wait(checker.check(identifiers, purpose, **check_options(args, kwargs))), args, kwargs)
            return function(*args, **kwargs)

        async def guarded_async(*args: Any, **kwargs: Any) -> Any:
            identifiers = person(*args, **kwargs)
            if forward_gpc and has_signal(forward_gpc(*args, **kwargs)):
                # The signal is recorded even if the request is canceled while it waits for a thread.
                await asyncio.shield(_call_async(reporter.report_signal, identifiers))
            enforce(await _check_async(checker.check, identifiers, purpose, check_options(args, kwargs)), args, kwargs)
            return await function(*args, **kwargs)

        return cast(F, wraps(function)(guarded_async if any(map(_is_async, bodies)) else guarded))

    return decorate


def _wait(result: object) -> object:
    return run(_resolve(result)) if inspect.isawaitable(result) else result


async def _check_async(check: Any, person: Person, purpose: str, options: CheckOptions) -> object:
    """Calls a blocking or async `check` without blocking the event loop."""
    if getattr(check, "__func__", None) in _session_checks:
        return await run_async(check.__self__._session.check(person, purpose, options))
    return await _call_async(check, person, purpose, **options)


async def _call_async(method: Any, *args: object, **kwargs: object) -> object:
    if inspect.iscoroutinefunction(method):
        return await method(*args, **kwargs)
    return await _resolve(await asyncio.to_thread(method, *args, **kwargs))


async def _resolve(result: object) -> object:
    return await result if inspect.isawaitable(result) else result


class Guarding:
    """A mixin that adds `requires` to a class with a `check` method."""

    def requires(
        self,
        purpose: str,
        person: Callable[..., Person],
        *,
        cookie: Callable[..., CookieHeader] | None = None,
        forward_gpc: Callable[..., GpcHeader] | None = None,
        **options: Unpack[CheckOptions],
    ) -> Callable[[F], F]:
        """Decorates a sync or async function so that it runs only if the check returns ALLOW.

        The decorated function raises `Denied` on DENY, or `Error` if the check fails. The `person` callback receives
        the function's arguments and returns the identifiers to check. Put the guard below route and task decorators.

        The `cookie` callback receives the same arguments and returns the request's `Cookie` header. Unless the purpose
        is essential, an opt-out in the browser script's cookie then raises `Denied` with the reason BROWSER_OPT_OUT.

        A request with the header `Sec-GPC: 1` is denied the GPC purposes. The guard looks for the request among the
        function's arguments, in their `request` attributes, and in Flask's request context.

        To also record the signal, pass a `forward_gpc` callback that returns the request's `Sec-GPC` header. Recording
        precedes the check and requires the `opt_out` permission. If it fails, the function raises `Error`.
        """
        checker = cast(Checker | AsyncChecker, self)
        return requires(checker, purpose, person, cookie=cookie, forward_gpc=forward_gpc, **options)
