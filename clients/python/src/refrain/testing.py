"""Stubs for unit tests. They return configured answers and apply none of the server's rules.

Purposes and identifiers must match exactly. The latest matching configuration applies, and a check without one
fails with the reason STUB_UNCONFIGURED.
"""

import math
from collections.abc import Iterable
from typing import Self, Unpack

from ._awaited import must_be_awaited
from ._checks import CheckOptions
from ._decision import Decision, Decisions
from ._error import Error
from ._failure_log import FailureLog
from ._guard import Guarding
from ._identifier import Person, messages
from ._permit import Permit
from .v1.decision_pb2 import CheckResponse
from .v1.types_pb2 import DECISION_ALLOW, DECISION_DENY

__all__ = ["AsyncStubClient", "StubClient"]


def _key(person: Person | None) -> frozenset[bytes] | None:
    return None if person is None else frozenset(message.SerializeToString() for message in messages(person))


class _Stub(Guarding):
    def __init__(self) -> None:
        self.checks: list[tuple[Person, str]] = []
        """The person and purpose of each check so far."""
        self._answers: list[tuple[tuple[str, frozenset[bytes] | None], Decision]] = []
        self._failures = FailureLog()

    def allow(self, purpose: str, person: Person | None = None, *, reason: str = "DEFAULT_ALLOW") -> Self:
        """Answers ALLOW for the person, or by default for everyone."""
        return self._set(purpose, person, Decision(CheckResponse(decision=DECISION_ALLOW, reason=f"REASON_{reason}")))

    def deny(self, purpose: str, person: Person | None = None, *, reason: str = "OPTED_OUT") -> Self:
        """Answers DENY for the person, or by default for everyone."""
        return self._set(purpose, person, Decision(CheckResponse(decision=DECISION_DENY, reason=f"REASON_{reason}")))

    def fail(self, purpose: str, person: Person | None = None, *, error: Error | None = None) -> Self:
        """Fails the check for the person, or by default for everyone. The default error is that of an outage."""
        error = error or Error("CONNECTION_FAILED", "the stub simulates an outage", "UNAVAILABLE")
        return self._set(purpose, person, Decision(error=error))

    def _set(self, purpose: str, person: Person | None, decision: Decision) -> Self:
        if not isinstance(purpose, str) or b"" in (_key(person) or ()):
            raise TypeError("expected a purpose, optionally followed by identifiers such as refrain.email(...)")
        self._answers.append(((purpose, _key(person)), decision))
        return self

    def _check(self, person: Person, purpose: str) -> Decision:
        self.checks.append((person, purpose))
        keys = (purpose, _key(person)), (purpose, None)
        decision = next((answer for key, answer in reversed(self._answers) if key in keys), None)
        if decision is None:
            message = "the stub has no answer for this check; call allow, deny or fail first"
            decision = Decision(error=Error("STUB_UNCONFIGURED", message, "FAILED_PRECONDITION"))
        self._failures.record(purpose, [decision])
        return decision

    def _permit(self, person: Person, purpose: str) -> Permit:
        permit = Permit(self._check(person, purpose), math.inf)
        permit.require()
        return permit


class StubClient(_Stub):
    """A replacement for the checks of `Client`. Its permits remain valid until they are closed."""

    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        return self._check(person, purpose)

    def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        return Decisions(self._check(person, purpose) for person in people)

    def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit:
        return self._permit(person, purpose)


class AsyncStubClient(_Stub):
    """The asyncio version of `StubClient`."""

    @must_be_awaited
    async def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        return self._check(person, purpose)

    @must_be_awaited
    async def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        return Decisions(self._check(person, purpose) for person in people)

    @must_be_awaited
    async def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit:
        return self._permit(person, purpose)
