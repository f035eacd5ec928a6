#!/usr/bin/env python3
"""Fails if a public name of an earlier version is missing from the binary or the repository.

Each line of a baseline has the form `scope: member; member`. A baseline lists only the names that
its version added.
"""

import argparse
import os
import sys
from itertools import groupby
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support/python"))

from names import Name, public_names

BASELINES = Path(__file__).resolve().parent / "baselines"


def read_baseline(path: Path) -> set[Name]:
    lines = (line.split(": ", 1) for line in path.read_text().splitlines())
    return {(scope, member) for scope, members in lines for member in members.split("; ")}


def write_baseline(path: Path, names: set[Name]) -> None:
    with path.open("x") as file:
        for scope, group in groupby(sorted(names), key=lambda name: name[0]):
            print(f"{scope}:", "; ".join(member for _, member in group), file=file)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the refrain binary to check")
    parser.add_argument("--record", metavar="VERSION", help="save the added names as a baseline")
    args = parser.parse_args()
    os.environ["REFRAIN_BIN"] = args.binary

    released = {name: path.stem for path in BASELINES.glob("*.txt") for name in read_baseline(path)}
    if not released:
        sys.exit(f"no baselines found in {BASELINES}")
    current = public_names()
    if missing := sorted(released.keys() - current):
        for scope, member in missing:
            print(f"{scope}: {member} (since {released[scope, member]})")
        sys.exit(f"{len(missing)} of {len(released)} public names are missing; restore them")
    added = current - released.keys()
    print(f"all {len(released)} public names exist, and {len(added)} are new")
    if args.record:
        write_baseline(BASELINES / f"{args.record}.txt", added)


if __name__ == "__main__":
    main()
