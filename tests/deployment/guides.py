"""Extracts commands from the manual's guides."""

import textwrap

from harness import ROOT, code_blocks


def block(page: str, marker: str) -> str:
    """Returns the shell block of a guide that contains the marker."""
    blocks = code_blocks((ROOT / "docs/guides" / page).read_text(), "sh")
    (found,) = [one for one in blocks if marker in one]
    return textwrap.dedent(found)
