"""Identifiers and their conversion to protobuf messages."""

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
    """A value that identifies a person. Set `type` and exactly one of `value`, `sha256` and `token`."""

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
    """Converts a person's identifiers to protobuf messages.

    An invalid identifier becomes an empty message. The server then returns an error, but still applies any opt-out in
    the request to the valid identifiers.
    """
    if isinstance(person, Sequence) and not isinstance(person, str | bytes):
        # Deduplicate, because the server rejects repeated identifiers.
        return list({message.SerializeToString(): message for message in map(_message, person)}.values())
    return [_message(person)]


def original_positions(person: Person, sent: list[int]) -> list[int]:
    """Converts positions in `messages(person)`, which has no duplicates, to positions in `person`."""
    keys = [_message(one).SerializeToString() for one in (person if isinstance(person, Sequence) else [person])]
    selected = {key for position, key in enumerate(dict.fromkeys(keys), 1) if position in sent}
    return [position for position, key in enumerate(keys, 1) if key in selected]


def _message(identifier: object) -> types_pb2.Identifier:
    if isinstance(identifier, Identifier) and isinstance(identifier.type, str) and _TYPE.fullmatch(identifier.type):
        match identifier.value, identifier.sha256, identifier.token:
            case value, None, None:
                return types_pb2.Identifier(type=identifier.type, value=_text(value))
            case None, bytes(digest), None if len(digest) == 32:
                return types_pb2.Identifier(type=identifier.type, sha256=digest)
            case None, None, token:
                return types_pb2.Identifier(type=identifier.type, token=_text(token))
    return types_pb2.Identifier()


def _text(value: object) -> str | None:
    # Converting other types would give strings such as "None" or "4711.0", which would not match the person's opt-out.
    if isinstance(value, bool) or not isinstance(value, str | Integral | UUID):
        return None
    text = value if isinstance(value, str) else str(value)
    try:
        return text if len(text.encode()) <= _VALUE_BYTES_MAX else None
    except UnicodeEncodeError:
        return None
