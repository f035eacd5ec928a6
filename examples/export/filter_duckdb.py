"""Copies the allowed rows of Parquet files. Usage: filter_duckdb.py SOURCE TARGET PURPOSE TYPE=COLUMN..."""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import duckdb


def main(source: str, target: str, purpose: str, *columns: str) -> None:
    if Path(target).exists():
        sys.exit(f"{target} already exists; remove it or choose another name")
    names = ['"' + column.split("=", 1)[1].replace('"', '""') + '"' for column in columns]
    rows = duckdb.read_parquet(source).set_alias("source")
    people = rows.select(", ".join(names)).distinct()
    if any(str(kind) != "VARCHAR" for kind in people.types):
        sys.exit("identifier columns must be strings, because numbers can lose digits")

    with TemporaryDirectory(dir=Path(target).parent) as directory:
        listed, allowed, result = (f"{directory}/{name}" for name in ("people.csv", "allowed.csv", "result.parquet"))
        people.write_csv(listed, header=True, quoting="all")
        flags = [f"--purpose={purpose}", f"--allowed={allowed}", *(f"--column={column}" for column in columns)]
        status = subprocess.run(["refrain", "scrub", listed, *flags]).returncode
        # Status 65 with an output file means that invalid identifiers were reported and left out.
        if status not in (0, 65) or not Path(allowed).exists():
            sys.exit(status or 1)
        types = dict.fromkeys(people.columns, "VARCHAR")
        keep = duckdb.read_csv(allowed, header=True, auto_detect=False, columns=types, allow_quoted_nulls=False)
        same = " AND ".join(f"source.{name} IS NOT DISTINCT FROM allowed.{name}" for name in names)
        rows.join(keep.set_alias("allowed"), same, how="semi").write_parquet(result)
        Path(result).rename(target)
    print(f"kept {len(duckdb.read_parquet(target))} of {len(rows)} rows")


if __name__ == "__main__":
    if len(sys.argv) < 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
