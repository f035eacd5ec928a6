"""The DuckDB and Spark recipes of the export guide."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pyarrow
import pytest
import refrain
from harness import ROOT, Node, attempt, binary, closed_address
from pyarrow import parquet

pytestmark = pytest.mark.parametrize("engine", ["duckdb", "spark"])

ALLOWED = [
    *((f"{number:04}", None) for number in range(0, 600, 3)),
    ("0003", ""),
    (None, " Ada@Example.com"),
    ('a,"b', None),
]
DROPPED = [
    *((f"{number:04}", None) for number in range(600) if number % 3),
    ("3", None),
    ("0003", "out@example.com"),
    ("0003", "not an address"),
    (None, None),
    ("", ""),
]
ROWS = [
    {"row": row, "user_id": account, "email": email, "large": 2**60 + row if row % 2 else None}
    for row, (account, email) in enumerate((ALLOWED + DROPPED) * 50)
]


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with Node(tmp_path_factory.mktemp("node")) as node, refrain.Client(node.address, deadline=60) as client:
        accounts = [refrain.account(f"{number:04}") for number in range(600)]
        for person in [*accounts[::3], *accounts[1::30], refrain.email("ada@example.com"), refrain.account('a,"b')]:
            client.opt_in(person, "ai_training", evidence="ticked the box")
        for person in [*accounts[1::30], refrain.email("out@example.com")]:
            client.opt_out(person, "*")
        yield node.address


def recipe(engine: str, address: str, directory: Path, purpose: str = "ai_training") -> CompletedProcess[str]:
    parquet.write_table(pyarrow.Table.from_pylist(ROWS), directory / "events.parquet")
    (directory / "refrain").symlink_to(binary())
    script = ROOT / f"examples/export/filter_{engine}.py"
    spark = ["spark-submit", "--master=local[2]", "--conf", "spark.ui.enabled=false", script, address]
    return attempt(
        *(spark if engine == "spark" else [sys.executable, script]),
        *("events.parquet", "train", purpose, "account=user_id", "email=email"),
        cwd=directory,
        PATH=f"{directory}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        REFRAIN_ENDPOINT=address,
        SPARK_LOCAL_IP="127.0.0.1",
    )


def test_recipe_keeps_exactly_the_allowed_rows(engine: str, address: str, tmp_path: Path) -> None:
    result = recipe(engine, address, tmp_path)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "kept 10150 of 30400 rows" in result.stdout
    kept = parquet.read_table(tmp_path / "train").sort_by("row").to_pylist()
    assert kept == [row for row in ROWS if (row["user_id"], row["email"]) in ALLOWED]


@pytest.mark.parametrize("is_down", [False, True])
def test_failed_check_writes_no_data(engine: str, address: str, tmp_path: Path, is_down: bool) -> None:
    with closed_address() as closed:
        result = recipe(engine, closed if is_down else address, tmp_path, "sale" if is_down else "sael")
    assert result.returncode != 0
    assert ("CONNECTION_FAILED" if is_down else "PURPOSE_UNKNOWN") in result.stdout + result.stderr
    assert not (tmp_path / "train").is_file() and not list(tmp_path.glob("train/*"))
