"""Clients and identifiers for the tests."""

from typing import Any
from uuid import uuid4

import refrain

TIMEOUT = 90


def random_person() -> refrain.Identifier:
    return refrain.account(uuid4())


def new_client(endpoints: str | list[str], **settings: Any) -> refrain.Client:
    """Returns a client with timeouts long enough for a slow machine."""
    return refrain.Client(endpoints, **{"deadline": TIMEOUT, "permit_life": 600, **settings})
