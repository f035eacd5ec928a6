"""Finds the Global Privacy Control header, `Sec-GPC: 1`."""

import sys
from collections.abc import Iterable, Sequence
from typing import Any

GpcHeader = str | Sequence[str] | None


def has_signal(header: object) -> bool:
    """Returns whether one of the values of a `Sec-GPC` header is `1`."""
    values = [header or ""] if isinstance(header, str | None) else header
    if not isinstance(values, Sequence) or not all(isinstance(value, str) for value in values):
        raise TypeError('expected the Sec-GPC header as a string; use request.headers.get("sec-gpc")')
    # Some proxies join repeated headers with commas.
    return any(item.strip() == "1" for value in values for item in value.split(","))


def request_has_signal(arguments: Iterable[object]) -> bool:
    """Looks for the header in each argument, in its `request` attribute, and in Flask's current request."""
    for argument in (*arguments, sys.modules.get("flask")):
        for request in argument, _attribute(argument, "request"):
            headers = _attribute(request, "headers")
            # Some header classes are not mappings. The type is tested because mocks and proxies have every attribute.
            if hasattr(type(headers), "items") and any(
                str(name).lower() == "sec-gpc" and has_signal(str(value)) for name, value in headers.items()
            ):
                return True
    return False


def _attribute(owner: object, name: str) -> Any:
    try:
        return getattr(owner, name, None)
    except Exception:  # noqa: BLE001 - a lazy object can raise anything, as Flask's request does outside a request
        return None
