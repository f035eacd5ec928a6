"""Logs likely mistakes in identifiers. Uses `logging`, because a filter can turn `warnings.warn` into an exception."""

from collections.abc import Iterable
from contextlib import suppress

from google.protobuf.message import Message

from ._background import log
from .v1.decision_pb2 import BatchCheckResponse
from .v1.types_pb2 import IdentifierWarning

_WARNINGS_MAX = 256


def distinct(warnings: Iterable[IdentifierWarning]) -> tuple[IdentifierWarning, ...]:
    return tuple({(warning.reason, warning.identifier_type): warning for warning in warnings}.values())


class WarningLog:
    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()

    def record(self, response: Message) -> None:
        parts = [item.ok for item in response.results] if isinstance(response, BatchCheckResponse) else [response]
        for part in parts:
            for warning in getattr(part, "warnings", ()):
                # This is normal for a service that sends the same identifiers in checks and writes.
                if warning.reason != "GROUP_UNCHANGED":
                    self.once(warning.reason, warning.identifier_type, warning.message)

    def once(self, reason: str, name: str, message: str) -> None:
        """Logs the first message for each reason and type or column name."""
        if (reason, name) in self._logged or len(self._logged) >= _WARNINGS_MAX:
            return
        self._logged.add((reason, name))
        # A faulty log handler must not fail a call that has succeeded.
        with suppress(Exception):
            log.warning("%s (%s)", message, reason)
            if len(self._logged) == _WARNINGS_MAX:
                log.warning("further identifier warnings are not logged; run `refrain doctor`")
