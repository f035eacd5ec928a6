"""Looks people up in the output of `refrain watch --snapshot --no-follow -o json`, without Refrain."""

import hashlib
import hmac
import json
import re
from collections.abc import Iterable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Literal

Row = dict[str, Any]


def read_key(file: Path) -> bytes:
    """Returns the token key, without the checksum that may follow it."""
    return bytes.fromhex(file.read_text().strip()[:64])


def token(key: bytes, namespace: str, kind: str, normalized: str) -> str:
    parts = [namespace.encode(), kind.encode(), hashlib.sha256(normalized.encode()).digest()]
    message = b"".join(len(part).to_bytes(4, "big") + part for part in parts)
    return "1:" + hmac.digest(key, message, "sha256")[:16].hex()


def is_normalized(kind: str, value: str) -> bool:
    """Detects the usual mistakes, each of which would miss an opt-out."""
    patterns = {"email": r"[^\s<>]+@[a-z0-9.-]+", "phone": r"\+[0-9]+"}
    if kind in patterns:
        return value == value.lower() and bool(re.fullmatch(patterns[kind], value))
    return value == value.strip()


class Snapshot:
    def __init__(self, file: Path, key: bytes, known: tuple[str, str, str]) -> None:
        """Loads an export. `known` is the namespace, type and value of an identifier with a preference."""
        self.key = key
        self.rows: dict[tuple[str, str], list[Row]] = {}
        item: Row = {}
        with file.open() as lines:
            for item in map(json.loads, lines):
                if row := item.get("standing"):
                    self.rows.setdefault((row["namespace"], row["token"]), []).append(row)
        if "synced" not in item:
            raise ValueError("the export is incomplete; create it again with --no-follow")
        # A wrong key matches no row, so it would suppress no one.
        if (known[0], token(key, *known)) not in self.rows:
            raise ValueError("the known identifier is not in the export; check the token key")

    def decide(
        self, namespace: str, kind: str, spellings: Sequence[str], purpose: str, parent: str | None = None
    ) -> Literal["deny", "consent", "default"]:
        """Returns the status of one identifier at the time of the export. The normalized spelling comes first."""
        own, others = self._find(namespace, kind, spellings, purpose, parent)
        if any(purpose in row["denies"] for row in own) or has_opt_out(others, own, purpose):
            return "deny"
        return "consent" if own else "default"

    def vetoes(
        self, namespace: str, kind: str, spellings: Sequence[str], purpose: str, parent: str | None = None
    ) -> bool:
        """Returns whether a group, such as a workspace, denies the purpose for its members."""
        own, others = self._find(namespace, kind, spellings, purpose, parent)
        # `denies` also reflects ended and unconfirmed consents, but a group needs no consent.
        for row in own:
            narrower = row["purpose"] if is_within(row["purpose"], purpose) else purpose
            if row.get("opted_out_at") and narrower in row["denies"]:
                return True
        return has_opt_out(others, own, purpose)

    def _find(
        self, namespace: str, kind: str, spellings: Sequence[str], purpose: str, parent: str | None
    ) -> tuple[list[Row], list[Row]]:
        """Returns an identifier's own rows for a purpose, and the rows of which only the opt-outs apply."""
        if isinstance(spellings, str):
            raise TypeError("spellings must be a list")
        if not is_normalized(kind, spellings[0]):
            raise ValueError(f"the first spelling is not a normalized {kind}")

        def find(stored_in: str, hashed_in: str, values: Iterable[str]) -> list[Row]:
            keys = ((stored_in, token(self.key, hashed_in, kind, value)) for value in values)
            return [row for key in keys for row in self.rows.get(key, []) if purpose in row["denies"] + row["allows"]]

        suffix = []
        if kind == "phone":
            digits = spellings[0].removeprefix("+")
            spellings, suffix = [*spellings, digits], [digits[-10:]]
        own = find(namespace, namespace, spellings)
        others = find(namespace, namespace, suffix)
        if parent:
            for stored_in in (namespace, parent):
                others += find(stored_in, parent, [*spellings, *suffix])
        return own, others


def has_opt_out(rows: list[Row], own: list[Row], purpose: str) -> bool:
    """Returns whether `rows` has an opt-out that no consent in `own` revokes."""
    denying = (row for row in rows if row.get("opted_out_at") and purpose in row["denies"])
    return any(not any(revokes(one, row, purpose) for one in own) for row in denying)


def revokes(row: Row, opt_out: Row, purpose: str) -> bool:
    """Returns whether `row` is a consent to `purpose` that is newer than `opt_out`, and no broader."""
    return (
        row["change"] == "OPT_IN"
        and not row["ended"]
        and is_within(purpose, row["purpose"])
        and is_within(row["purpose"], opt_out["purpose"])
        and datetime.fromisoformat(row["stated_at"]) > datetime.fromisoformat(opt_out["opted_out_at"])
    )


def is_within(purpose: str, ancestor: str) -> bool:
    return ancestor == "*" or f"{purpose}.".startswith(f"{ancestor}.")
