"""Extracts identifiers from a DataFrame and splits the rows by decision.

Supports pandas and polars without importing either library.
"""

import math
import re
from collections.abc import Mapping, Sized
from dataclasses import dataclass
from numbers import Integral, Number
from typing import Any, Generic, TypeVar

from ._decision import Decisions
from ._error import Error
from ._identifier import Identifier, Person
from ._settings import invalid
from ._warnings import WarningLog, distinct
from .v1.types_pb2 import IdentifierWarning

Frame = TypeVar("Frame", bound=Sized)

# Matches the artifacts of converting floats, missing values, bytes or wrongly decoded text to strings.
_MANGLED = re.compile(
    r"[+-]?\d+\.0+|[+-]?\d([.,]\d+e\+?|e\+)\d+|nan|nat|none|null|<na>|-?inf|b'.*'|.*\ufffd.*", re.IGNORECASE
)
# Matches the usual names of identifier columns, in lowercase and without separators.
_IDENTIFIER_COLUMN = re.compile(
    r"[a-z]*(account|acct|advertising|android|anonymous|client|contact|cookie|crm|ctv|cust|customer|device|external"
    r"|loyalty|member|person|profile|subscriber|user|visitor)(guid|ids?|identifier|no|nr|number|uuid)"
    r"|[a-z]*idf[av]|aaid|adid|gaid|maid|account|ctv|device|id|username"
    r"|(sha256|hashed)?(alternate|billing|contact|customer|home|personal|primary|secondary|shipping|user|work)?"
    r"(e?mail(address)?|((cell|mobile|tele)?phone|mobile)(number)?)(sha256|hash|\d)?"
)


@dataclass(frozen=True, repr=False)
class Scrubbed(Generic[Frame]):
    """The result of `scrub`. Each input row appears in exactly one of the three DataFrames, in its original order."""

    allowed: Frame
    denied: Frame
    unreadable: Frame
    warnings: tuple[IdentifierWarning, ...] = ()
    """The distinct warnings of the checks."""
    unchecked_columns: tuple[str, ...] = ()
    """The columns that are named like identifiers, but were not listed in `columns`."""

    def __repr__(self) -> str:
        return f"Scrubbed(allowed={len(self.allowed)}, denied={len(self.denied)}, unreadable={len(self.unreadable)})"


def people(frame: Any, columns: Mapping[str, str], integers: bool) -> list[Person]:
    if not (hasattr(frame, "itertuples") or hasattr(frame, "get_column")):
        raise invalid("scrub requires a pandas or polars DataFrame")
    columns = {name: kind for name, kind in columns.items() if kind != "ignore"}
    if not columns:
        raise invalid("columns must include at least one identifier column")
    read = [[_identifier(cell, name, kind, integers) for cell in _cells(frame, name)] for name, kind in columns.items()]
    return [[identifier for identifier in row if identifier is not None] for row in zip(*read, strict=True)]


def _cells(frame: Any, name: str) -> list[Any]:
    if list(frame.columns).count(name) != 1:
        raise invalid(f"the frame must have exactly one column {name!r}")
    column = frame[name]
    missing = column.isna() if hasattr(frame, "itertuples") else column.is_null()
    return [None if is_missing else cell for cell, is_missing in zip(column.to_list(), missing.to_list(), strict=True)]


def _identifier(cell: Any, name: str, kind: str, integers: bool) -> Identifier | None:
    if isinstance(cell, bytes | bytearray | memoryview) and (kind.startswith("sha256_") or kind.endswith("_sha256")):
        # Send the hash as text, which also matches the records under a custom type of this name.
        cell = cell.hex() if len(cell) == 32 else bytes(cell).decode("ascii", "replace")
    if cell is None or (isinstance(cell, float) and math.isnan(cell)) or (isinstance(cell, str) and not cell.strip()):
        return None
    # A number may have been rounded or lost leading zeros. The altered ID would not match the person's opt-out.
    if isinstance(cell, Integral):
        if not integers:
            raise Error(
                "COLUMN_INVALID",
                f"{name!r} contains integers, which may have lost leading zeros; read it as text or pass integers=True",
            )
    elif isinstance(cell, Number):
        raise Error("COLUMN_INVALID", f"{name!r} contains floats or decimals, which may be rounded; read it as text")
    value: Any = None if isinstance(cell, str) and _MANGLED.fullmatch(cell.strip()) else cell
    return Identifier(kind, value)


def divide(frame: Frame, columns: Mapping[str, str], decisions: Decisions, log: WarningLog) -> Scrubbed[Frame]:
    allowed: list[int] = []
    denied: list[int] = []
    unreadable: list[int] = []
    for row, decision in enumerate(decisions):
        if decision.error is None:
            (allowed if decision else denied).append(row)
        elif decision.error.bad_identifier:
            unreadable.append(row)
        else:
            # A partial result would look complete while omitting people who are allowed.
            raise decision.error
    warnings = distinct(warning for decision in decisions for warning in decision.warnings)
    for warning in warnings:
        if warning.reason == "TYPE_NOT_EMAIL":
            for name, kind in columns.items():
                if kind == warning.identifier_type and _is_address_column(frame, name):
                    raise Error(warning.reason, f"cannot scrub by column {name!r}: {warning.message}")
    unchecked = _unchecked_columns(frame, columns)
    for name in unchecked:
        log.once("COLUMN_UNCHECKED", name, f"column {name!r} is not checked; map it to its type or 'ignore' in columns")
    return Scrubbed(_rows(frame, allowed), _rows(frame, denied), _rows(frame, unreadable), warnings, unchecked)


def _is_address_column(frame: Any, name: str) -> bool:
    values = [text for cell in _cells(frame, name) if cell is not None and (text := str(cell).strip())]
    return 0 < len(values) <= 2 * sum("@" in value[1:] for value in values)


def _unchecked_columns(frame: Any, columns: Mapping[str, str]) -> tuple[str, ...]:
    others = (name for name in frame.columns if isinstance(name, str) and name not in columns)
    return tuple(name for name in others if _IDENTIFIER_COLUMN.fullmatch(re.sub("[ _.-]", "", name.lower())))


def _rows(frame: Any, rows: list[int]) -> Any:
    if not rows:
        return frame.head(0)
    return frame.take(rows) if hasattr(frame, "itertuples") else frame[rows]
