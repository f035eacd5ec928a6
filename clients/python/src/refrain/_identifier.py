"""How a person is named."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from numbers import Integral
from typing import TypeAlias
from uuid import UUID

from .v1 import types_pb2

_TYPE = re.compile("[a-z][a-z0-9_]{0,31}")
_VALUE_BYTES_MAX = 512


@dataclass(frozen=True, repr=False)
class Identifier:
    """One identifier of a person: its type, and one of `value`, `sha256` and `token`."""

    type: str
    value: str | int | UUID | None = None
    sha256: bytes | None = None
    token: str | None = None

    def __repr__(self) -> str:
        return "Identifier(...)"


Person: TypeAlias = Identifier | Sequence[Identifier]


def email(value: str) -> Identifier:
    return Identifier("email", value)


def phone(value: str) -> Identifier:
    return Identifier("phone", value)


def account(value: str | int | UUID) -> Identifier:
    return Identifier("account", value)


def device(value: str | UUID) -> Identifier:
    return Identifier("device", value)


def messages(person: Person) -> list[types_pb2.Identifier]:
    """What is no identifier becomes an empty one: a node refuses that, and still takes an opt-out for the others."""
    if isinstance(person, Sequence) and not isinstance(person, str | bytes):
        # A node refuses an identifier that is named twice.
        return list({it.SerializeToString(): it for it in map(_message, person)}.values())
    return [_message(person)]


def _message(given: object) -> types_pb2.Identifier:
    if isinstance(given, Identifier) and isinstance(given.type, str) and _TYPE.fullmatch(given.type):
        match given.value, given.sha256, given.token:
            case value, None, None:
                return types_pb2.Identifier(type=given.type, value=_text(value))
            case None, bytes(digest), None if len(digest) == 32:
                return types_pb2.Identifier(type=given.type, sha256=digest)
            case None, None, token:
                return types_pb2.Identifier(type=given.type, token=_text(token))
    return types_pb2.Identifier()


def _text(value: object) -> str | None:
    # `str` of anything else, such as "None" or "4711.0", would name somebody who never opted out.
    if isinstance(value, bool) or not isinstance(value, str | Integral | UUID):
        return None
    text = value if isinstance(value, str) else str(value)
    try:
        return text if len(text.encode()) <= _VALUE_BYTES_MAX else None
    except UnicodeEncodeError:
        return None
