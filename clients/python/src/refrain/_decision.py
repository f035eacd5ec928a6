"""Check results, which are truthy only for ALLOW."""

from dataclasses import dataclass
from typing import NoReturn

from ._error import Error
from .v1.decision_pb2 import CheckResponse
from .v1.types_pb2 import DECISION_ALLOW, IdentifierWarning, Reason


class Denied(Exception):
    """Raised when a check returns DENY."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


@dataclass(frozen=True)
class Decision:
    """The result of a check: either the cluster's response or an error. Truthy only for ALLOW."""

    answer: CheckResponse | None = None
    error: Error | None = None

    def __bool__(self) -> bool:
        return self.error is None and self.answer is not None and self.answer.decision == DECISION_ALLOW

    @property
    def reason(self) -> str:
        """The reason code, such as DEFAULT_ALLOW, OPTED_OUT or NO_QUORUM."""
        if self.error is not None:
            return self.error.reason
        if self.answer is None or self.answer.reason not in Reason.values():
            return "UNSPECIFIED"
        return Reason.Name(self.answer.reason).removeprefix("REASON_")

    @property
    def warnings(self) -> tuple[IdentifierWarning, ...]:
        """Likely mistakes in the identifiers, because of which an opt-out may have been missed."""
        return () if self.answer is None else tuple(self.answer.warnings)

    def require(self) -> None:
        """Raises `Denied` if the decision is DENY, or `Error` if the check failed."""
        if self.error is not None:
            raise self.error.with_traceback(None)
        if not self:
            raise Denied(self.reason)

    def __repr__(self) -> str:
        return f"<{'ALLOW' if self else 'DENY'} {self.reason}>"


class Decisions(tuple[Decision, ...]):
    """One decision per person.

    Using this tuple as a boolean raises `TypeError`. A plain non-empty tuple is truthy even if every decision is DENY.
    """

    def __bool__(self) -> NoReturn:
        raise TypeError("the truth value of Decisions is ambiguous; test each decision or use all()")
