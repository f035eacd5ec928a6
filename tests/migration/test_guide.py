"""Follows the migration guide with a table that keeps changing, and interrupts each step once.

`MIGRATION_ROWS` sets the size of the table.
"""

import csv
import itertools
import json
import os
import shutil
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest
from harness import ROOT, Node, attempt, binary, code_blocks, fetch, run, running, wait_until

ROWS = int(os.environ.get("MIGRATION_ROWS", "20000"))
GUIDE = (ROOT / "docs/guides/migrate.md").read_text()
PURPOSE = "marketing.email"

# A customer's history depends on the last two digits of the ID:
#   0-9 opted out after consenting, 10 without a date, 11 with an outdated date; 12-14 resubscribed;
#   15 has the address of 0 and an older consent; 16 lacks evidence; 5 and 17 lack an address;
#   18 opts out only in Refrain; 20 and 21 keep changing; 60-99 never consented.
POPULATE = """
INSERT INTO customers SELECT id,
  CASE WHEN k NOT IN (5, 17) THEN 'reader' || (CASE k WHEN 15 THEN id - 15 ELSE id END) || '@example.com' END,
  CASE WHEN k %% 3 > 0 THEN '(202) 555-01' || lpad((id / 4 %% 100)::text, 2, '0') END,
  CASE WHEN k < 95 THEN k < 12 END,
  CASE WHEN k < 10 THEN at + interval '1 second' WHEN k BETWEEN 11 AND 14 THEN at - interval '1 day' END,
  CASE WHEN k = 15 THEN at - interval '1 day' WHEN k < 60 THEN at END,
  CASE WHEN k < 60 AND k <> 16 THEN 'Checked "Send me offers", order ' || id END
FROM generate_series(100, %s) id,
  LATERAL (SELECT id %% 100 AS k, timestamptz '2021-01-01 00:00:00.123456Z' + id * interval '1 minute' AS at) derived
"""


@pytest.fixture
def postgres():
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    with tempfile.TemporaryDirectory() as directory:
        options = {"cwd": directory}
        if os.geteuid() == 0:
            shutil.chown(directory, "postgres")
            options["user"] = "postgres"
        control = [programs / "pg_ctl", "-D", "data", "-l", "log", "-w"]
        run(programs / "initdb", "--no-sync", "-U", "postgres", "data", **options)
        run(*control, "-o", f"-F -h '' -k {directory}", "start", **options)
        yield directory
        run(*control, "-m", "immediate", "stop", **options)


def customers(*endings):
    return [number for number in range(100, 100 + ROWS) if number % 100 in endings]


def send(node, choice, number, **fields):
    identifiers = [{"type": "account", "value": str(number)}, {"type": "email", "value": f"reader{number}@example.com"}]
    body = json.dumps({"identifiers": identifiers, "preferences": {PURPOSE: choice}, **fields})
    url = f"http://{node.address}/v1/default/preferences"
    status, text = fetch(url, "PATCH", body, {"Content-Type": "application/json"})
    assert status == 200, text


@contextmanager
def application(node, postgres):
    """Unsubscribes and resubscribes customers in both systems."""
    stopped = threading.Event()

    def write():
        with psycopg.connect(host=postgres, user="postgres", autocommit=True) as db:
            for count, number in enumerate(itertools.cycle(customers(20, 21)[:200])):
                if stopped.wait(0.02):
                    return count
                with db.transaction():
                    is_out, at = db.execute(
                        """UPDATE customers SET unsubscribed = NOT unsubscribed,
                        consented_at = CASE WHEN unsubscribed THEN clock_timestamp() ELSE consented_at END
                        WHERE id = %s RETURNING unsubscribed, consented_at""",
                        [number],
                    ).fetchone()
                if is_out:
                    send(node, "out", number)
                else:
                    send(node, "in", number, evidence={"statement": "Account page"}, expressed_at=at.isoformat())

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stopped.set()
        assert writer.result() > 0


def test_guide_moves_a_changing_table_in_and_back(tmp_path, postgres):
    configure, add_dates, links, opt_outs, consents, compare, roll_back = code_blocks(GUIDE, "sh")
    (tmp_path / "refrain").symlink_to(binary())
    with Node(tmp_path / "node") as node, psycopg.connect(host=postgres, user="postgres", autocommit=True) as db:
        shell = {"cwd": tmp_path, "PATH": f"{tmp_path}:{os.environ['PATH']}", "PGHOST": postgres, "PGUSER": "postgres"}
        shell |= {"REFRAIN_ENDPOINT": node.address, "REFRAIN_TIMEOUT": "60s"}

        def step(script, status=0):
            result = attempt("bash", "-c", script, timeout=3600, **shell)
            print(result.stdout)
            assert result.returncode == status, result.stdout + result.stderr
            return result.stdout

        def check(number):
            script = f"refrain check --id account:{number} --purpose {PURPOSE} -o json"
            return json.loads(attempt("bash", "-c", script, **shell).stdout)

        def interrupt(script, has_begun):
            with running("bash", "-c", script, start_new_session=True, **shell) as process:
                wait_until(has_begun)
                assert process.poll() is None

        def report(name):
            with (tmp_path / name).open() as file:
                return {int(row["id"]): row for row in csv.DictReader(file)}

        db.execute(code_blocks(GUIDE, "sql")[0])
        db.execute(POPULATE, [99 + ROWS])
        step(configure)
        with db.transaction():
            db.execute("LOCK customers")
            interrupt(add_dates, lambda: db.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())
        step(add_dates)
        db.execute("INSERT INTO customers (id, unsubscribed, unsubscribed_at) VALUES (1, true, '2020-06-01')")
        assert db.execute("DELETE FROM customers WHERE id = 1 RETURNING unsubscribed_at").fetchone()[0].year == 2020
        for number in customers(18)[:20]:
            send(node, "out", number)

        with application(node, postgres):
            revision = check(130)["revision"]
            interrupt(links, lambda: check(130)["revision"] > revision + 300)
            step(links)
            interrupt(opt_outs, (tmp_path / "opt-outs.csv.refrain-import").exists)
            step(opt_outs)
            interrupt(consents, lambda: check(130)["reason"] == "OPTED_IN")
            step(consents, 65)
            loaded = report("consents-report.csv")
            assert [key for key, row in loaded.items() if row["refrain_result"] == "rejected"] == customers(16)
            assert {loaded[key]["refrain_result"] for key in customers(15) + customers(18)[:20]} == {"superseded"}

            missed, reset = customers(30, 70)[:50], customers(1)[:50]
            db.execute("UPDATE customers SET unsubscribed = NOT unsubscribed WHERE id = ANY(%s)", [missed + reset])
            interrupt(compare, lambda: any(tmp_path.glob(".differences*")))
            assert not (tmp_path / "differences.csv").exists()
            step(compare, 2)

        differences = report("differences.csv")
        print(Counter(row["refrain_result"] for row in differences.values()))
        for numbers, result, cause in [
            (missed[::2], "allowed", "`email`: The person opted in to"),
            (missed[1::2], "allowed", "`id`: No preference"),
            (reset, "denied", "on the list customers"),
            (customers(15), "denied", "for a linked"),
            (customers(18)[:20], "denied", "`id`: The person opted out of"),
        ]:
            for row in map(differences.pop, numbers):
                assert row["refrain_result"] == result, row
                assert cause in row["refrain_detail"], row
        assert set(differences) <= set(customers(20, 21))
        assert {row["refrain_result"] for row in differences.values()} <= {"changed"}

        # The backfill repairs missed calls, but only a newer consent revokes an opt-out.
        db.execute("UPDATE customers SET consented_at = now() WHERE id = ANY(%s)", [reset[:10]])
        step(opt_outs)
        assert " 10 resubscribed" in step(consents, 65)
        interrupt(roll_back, lambda: any(tmp_path.glob(".rollback*")))
        step(roll_back)
        assert set(report("rollback.csv")) == {*reset[10:], *customers(15), *customers(18)[:20]}
        step(opt_outs)
        step(compare)

        # An opt-out of a shared number reaches its customers only in checks that include it.
        step("refrain opt-out --phone +12025550110 --purpose marketing")
        step(compare)
        step(compare.replace("id, email", "id, email, phone").replace('--exported-at "$started"', ""), 2)
        sharing = db.execute("SELECT id FROM customers WHERE phone LIKE '%0110' AND unsubscribed IS NOT TRUE")
        rows = report("differences.csv")
        assert {(key,) for key, row in rows.items() if row["refrain_result"] == "denied"} == set(sharing)
        assert all(row["refrain_detail"].startswith("`phone`: ") for row in rows.values())
