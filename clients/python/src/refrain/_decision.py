"""Answers that are true only for an ALLOW."""

from dataclasses import dataclass
from typing import NoReturn

from ._error import Error
from .v1.decision_pb2 import CheckResponse
from .v1.types_pb2 import DECISION_ALLOW, Reason


class Denied(Exception):
    """The cluster has answered DENY."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


@dataclass(frozen=True)
class Decision:
    """The cluster's answer, or why there is none. True only for an ALLOW."""

    answer: CheckResponse | None = None
    error: Error | None = None

    def __bool__(self) -> bool:
        return self.error is None and self.answer is not None and self.answer.decision == DECISION_ALLOW

    @property
    def reason(self) -> str:
        """Such as DEFAULT_ALLOW, OPTED_OUT or NO_QUORUM."""
        if self.error is not None:
            return self.error.reason
        if self.answer is None or self.answer.reason not in Reason.values():
            return "UNSPECIFIED"
        return Reason.Name(self.answer.reason).removeprefix("REASON_")

    def require(self) -> None:
        """Raises `Denied` for a DENY, and `Error` if there is no answer."""
        if self.error is not None:
            raise self.error.with_traceback(None)
        if not self:
            raise Denied(self.reason)

    def __repr__(self) -> str:
        return f"<{'ALLOW' if self else 'DENY'} {self.reason}>"


class Decisions(tuple[Decision, ...]):
    """One decision for each person. It has no truth value, since a plain tuple of denials would be true."""

    def __bool__(self) -> NoReturn:
        raise TypeError("look at each decision, or use all()")
