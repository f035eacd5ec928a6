"""Audits a generated year of sends, and compares the findings with the rows that were planted.

Usage: audit_log.py REFRAIN CUSTOMERS ROWS...

Prints the duration and the peak memory of an audit and of a scrub, for a log of each size.
"""

import csv
import os
import random
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

START, YEAR, HOUR = 1_735_689_600, 365 * 86_400, 3_600
BERLIN = ZoneInfo("Europe/Berlin")
PURPOSE = "--purpose marketing.email"
BRANDS = ["films", "sports"]


@dataclass
class Customer:
    id: int
    moved_at: int
    # The time, namespace and direction of each choice. All use the first address.
    choices: list = field(default_factory=list)

    def address(self, at):
        return f"{'new' if at >= self.moved_at else 'first'}.{self.id}@example.com"

    def is_opted_out(self, brand, at, names_account):
        # A new address inherits opt-outs, but needs the account to keep a resubscription.
        keeps_consent = at < self.moved_at or names_account
        opted_out = False
        for when, namespace, opts_out in self.choices:
            if when < at and namespace in (brand, "company") and (opts_out or keeps_consent):
                opted_out = opts_out
        return opted_out


def customer(number, rng):
    """Returns a customer who opts out and in up to twice."""
    one = Customer(number, START + (rng.randrange(YEAR) if rng.random() < 0.1 else 2 * YEAR))
    count = rng.choices(range(5), [70, 18, 7, 3, 2])[0]
    brand = rng.choice(BRANDS)
    # No time is 11:59:59 UTC, which stands for a date without a time.
    for step, when in enumerate(sorted(rng.sample(range(START, START + YEAR, 10), count))):
        opts_out = step % 2 == 0
        one.choices.append((when, "company" if opts_out and rng.random() < 0.3 else brand, opts_out))
    return one


def run(line, expected=(0,)):
    """Runs a command, and returns its duration and peak memory."""
    started = time.monotonic()
    command = ["time", "-qf%M", "-omemory", REFRAIN, *line.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode in expected, (line, done.stdout[-2000:], done.stderr[-2000:])
    with open("memory") as memory:
        return time.monotonic() - started, int(memory.read()) // 1024


def load(command, header, rows):
    rows = list(rows)
    if rows:
        with open("load.csv", "w") as file:
            csv.writer(file).writerows([header.split(","), *rows])
        run(f"{command} load.csv --column account=id")


def prepare(customers):
    for name in ["company", *BRANDS]:
        run(f"namespace add {name}")
    for name in BRANDS:
        run(f"namespace configure {name} --parent company")
    for step in range(4):
        for namespace in ["company", *BRANDS]:
            rows = (
                (one.id, one.address(START - 1), datetime.fromtimestamp(choice[0], UTC).isoformat())
                for one in customers
                for choice in one.choices[step : step + 1]
                if choice[1] == namespace
            )
            flags = f"{PURPOSE} --namespace {namespace}"
            if step % 2 == 0:
                load(f"import {flags} --list crm --restart", "id,email,unsubscribed_at", rows)
            else:
                flags += " --time-column at --evidence-column source"
                load(f"migrate consents {flags}", "id,email,at,source", ((*row, "form") for row in rows))
    for at in [START - 1, START + YEAR]:
        rows = ((one.id, one.address(at)) for one in customers if at < START or at > one.moved_at)
        load("identifiers link --namespace films --file", "id,email", rows)


def write_log(customers, rows, rng):
    """Writes the log of `films`, and returns the numbers of the wrongful rows."""
    planted, number = set(), 0
    with open("log.csv", "w") as file:
        file.write("message,sent_at,email,customer,campaign\n")
        while number < rows:
            at, one = START + number * YEAR // rows, rng.choice(customers)
            names_account = one.id % 2 == 0
            is_wrongful = one.is_opted_out("films", at, names_account)
            # A local time is ambiguous for an hour when the clocks go back.
            if any(abs(at - choice[0]) <= HOUR for choice in one.choices) or (is_wrongful and rng.random() < 0.8):
                continue
            local = datetime.fromtimestamp(at, BERLIN).strftime("%Y-%m-%d %H:%M:%S")
            campaign = "win-back" if is_wrongful else f"weekly-{number % 9}"
            file.write(f"m{number},{local},{one.address(at)},{one.id if names_account else ''},{campaign}\n")
            if is_wrongful:
                planted.add(f"m{number}")
            number += 1
    return planted


def audit(customers, rows, rng):
    planted = write_log(customers, rows, rng)
    flags = f"log.csv {PURPOSE} --namespace films --column account=customer --force"
    seconds, memory = run(f"audit log {flags} --time-zone Europe/Berlin --by campaign", (3,))
    with open("log.wrongful.csv") as wrongful, open("log.unjudged.csv") as unjudged:
        found = {row["message"] for row in csv.DictReader(wrongful)}
        assert not (rows_left := unjudged.readlines()[1:]), rows_left[:5]
    assert found == planted, (sorted(found - planted)[:5], sorted(planted - found)[:5])
    scrub, _ = run(f"scrub {flags}")
    print(f"{rows} rows, {len(found)} planted and found: {seconds:.1f} s and {memory} MiB; scrub {scrub:.1f} s")


def main():
    rng = random.Random(1)
    customers = [customer(number, rng) for number in range(1, int(sys.argv[2]) + 1)]
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = os.environ["REFRAIN_ENDPOINT"] = f"127.0.0.1:{probe.getsockname()[1]}"
    serve = f"serve --data node --listen {address} --peer-listen 127.0.0.1:0 --log error"
    with subprocess.Popen([REFRAIN, *serve.split()]) as node:
        try:
            deadline = time.monotonic() + 60
            while subprocess.run([REFRAIN, "health"], capture_output=True, check=False).returncode:
                assert time.monotonic() < deadline, "the node is not ready"
            prepare(customers)
            for rows in sys.argv[3:]:
                audit(customers, int(rows), rng)
        finally:
            node.kill()


if __name__ == "__main__":
    REFRAIN = os.path.abspath(sys.argv[1])
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        main()
