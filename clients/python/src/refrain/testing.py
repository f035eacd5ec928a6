"""Stubs for unit tests. They return configured answers and apply no decision rules.

Purposes and identifiers must match exactly. The latest matching configuration applies, and a check without one
fails with the reason STUB_UNCONFIGURED. Like a node, the stubs reject a missing or blank
identifier.
"""

import math
from collections.abc import Iterable
from typing import Literal, Self, Unpack

from ._awaited import must_be_awaited
from ._checks import CheckOptions
from ._decision import Decision, Decisions
from ._error import Error
from ._failure_log import FailureLog
from ._guard import Guarding
from ._identifier import Person, messages
from ._permit import Permit
from .v1.decision_pb2 import CheckResponse
from .v1.preference_pb2 import ReportSignalResponse
from .v1.types_pb2 import DECISION_ALLOW, DECISION_DENY, IdentifierWarning

__all__ = ["AsyncStubClient", "StubClient"]


def _key(person: Person | None) -> frozenset[bytes] | None:
    return None if person is None else frozenset(message.SerializeToString() for message in messages(person))


def _identifier_error(person: Person) -> Error | None:
    identifiers = messages(person)
    if not identifiers:
        return Error("IDENTIFIERS_REQUIRED", "no identifiers were provided")
    if not all(one.value.strip() or one.sha256 or one.token.strip() for one in identifiers):
        return Error("IDENTIFIER_INVALID", "an identifier is blank or malformed")
    return None


class _Stub(Guarding):
    def __init__(self) -> None:
        self.checks: list[tuple[Person, str]] = []
        """The person and purpose of each check so far."""
        self.signals: list[Person] = []
        """The person of each signal so far."""
        self._signal: Literal["recorded"] | Error | None = None
        self._answers: list[tuple[tuple[str, frozenset[bytes] | None], Decision]] = []
        self._failures = FailureLog()

    def allow(
        self,
        purpose: str,
        person: Person | None = None,
        *,
        reason: str = "DEFAULT_ALLOW",
        warnings: Iterable[IdentifierWarning] = (),
    ) -> Self:
        """Answers ALLOW for the person, or by default for everyone."""
        answer = CheckResponse(decision=DECISION_ALLOW, reason=f"REASON_{reason}", warnings=warnings)
        return self._set(purpose, person, Decision(answer))

    def deny(
        self,
        purpose: str,
        person: Person | None = None,
        *,
        reason: str = "OPTED_OUT",
        warnings: Iterable[IdentifierWarning] = (),
    ) -> Self:
        """Answers DENY for the person, or by default for everyone."""
        answer = CheckResponse(decision=DECISION_DENY, reason=f"REASON_{reason}", warnings=warnings)
        return self._set(purpose, person, Decision(answer))

    def fail(self, purpose: str, person: Person | None = None, *, error: Error | None = None) -> Self:
        """Fails the check for the person, or by default for everyone. The default error is that of an outage."""
        error = error or Error("CONNECTION_FAILED", "the stub simulates an outage", "UNAVAILABLE")
        return self._set(purpose, person, Decision(error=error))

    def on_signal(self, result: Literal["recorded"] | Error) -> Self:
        """Configures the result of `report_signal`. A signal changes no answer."""
        if result != "recorded" and not isinstance(result, Error):
            raise TypeError('expected "recorded" or a refrain.Error')
        self._signal = result
        return self

    def _set(self, purpose: str, person: Person | None, decision: Decision) -> Self:
        if not isinstance(purpose, str) or b"" in (_key(person) or ()):
            raise TypeError("expected a purpose, optionally followed by identifiers such as refrain.email(...)")
        self._answers.append(((purpose, _key(person)), decision))
        return self

    def _check(self, person: Person, purpose: str) -> Decision:
        self.checks.append((person, purpose))
        keys = (purpose, _key(person)), (purpose, None)
        decision = next((answer for key, answer in reversed(self._answers) if key in keys), None)
        if error := _identifier_error(person):
            decision = Decision(error=error)
        elif decision is None:
            message = "the stub has no answer for this check; call allow, deny or fail first"
            decision = Decision(error=Error("STUB_UNCONFIGURED", message, "FAILED_PRECONDITION"))
        self._failures.record(purpose, [decision])
        return decision

    def _permit(self, person: Person, purpose: str) -> Permit:
        permit = Permit(self._check(person, purpose), math.inf)
        permit.require()
        return permit

    def _report_signal(self, person: Person, request_id: str) -> ReportSignalResponse:
        self.signals.append(person)
        if error := _identifier_error(person):
            raise error
        if self._signal is None:
            message = "the stub expects no signal; call on_signal first"
            raise Error("STUB_UNCONFIGURED", message, "FAILED_PRECONDITION")
        if isinstance(self._signal, Error):
            raise self._signal
        response = ReportSignalResponse(event_id="stub", revision=1, changed=True)
        response.request_id = request_id or "stub"
        response.received_at.GetCurrentTime()
        return response


class StubClient(_Stub):
    """A replacement for the checks and signals of `Client`. Permits remain valid until closed."""

    def check(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Decision:
        return self._check(person, purpose)

    def check_many(self, people: Iterable[Person], purpose: str, **options: Unpack[CheckOptions]) -> Decisions:
        return Decisions(self._check(person, purpose) for person in people)

    def permit(self, person: Person, purpose: str, **options: Unpack[CheckOptions]) -> Permit:
        return self._permit(person, purpose)

    def report_signal(self, person: Person, *, request_id: str = "") -> ReportSignalResponse:
        return self._report_signal(person, request_id)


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

    async def report_signal(self, person: Person, *, request_id: str = "") -> ReportSignalResponse:
        return self._report_signal(person, request_id)
