"""Rate-limited warnings about failed checks, which `if client.check(...)` cannot distinguish from denials."""

import re
from collections.abc import Iterable
from time import monotonic

from ._background import log
from ._decision import Decision

_WINDOW = 60.0
_LINES_PER_WINDOW = 20
_PURPOSE = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,255}|\*")


class FailureLog:
    def __init__(self) -> None:
        self._window_end = 0.0
        self._logged: set[tuple[str, str]] = set()

    def record(self, purpose: str, decisions: Iterable[Decision]) -> None:
        """Logs each combination of purpose and reason once per window."""
        errors = {decision.reason: decision.error for decision in decisions if decision.error is not None}
        for reason, error in errors.items():
            if monotonic() >= self._window_end:
                self._window_end, self._logged = monotonic() + _WINDOW, set()
            # With swapped arguments, the purpose is an identifier, and the server's message may quote it.
            is_safe = isinstance(purpose, str) and _PURPOSE.fullmatch(purpose) and not error.bad_identifier
            key = (purpose if is_safe else "", reason)
            if key in self._logged or len(self._logged) >= _LINES_PER_WINDOW:
                continue
            self._logged.add(key)
            if is_safe:
                log.warning("check for %s failed and counts as DENY: %s", purpose, error)
            else:
                log.warning("check with an invalid identifier or purpose counts as DENY (%s)", reason)
