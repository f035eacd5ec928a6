"""Measures the rate of `AsyncClient.check` with and without `combine_checks`, on a local node.

Run it from the repository root, with the client installed:

    REFRAIN_BIN=target/release/refrain PYTHONPATH=tests/support/python python clients/python/bench.py
"""

import argparse
import asyncio
from itertools import count
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from time import monotonic

from harness import Node

from refrain import AsyncClient, account


async def rate(client: AsyncClient, callers: int, seconds: float) -> float:
    numbers = count()
    start = monotonic()

    async def call() -> None:
        while monotonic() < start + seconds:
            (await client.check(account(f"customer-{next(numbers)}"), "sale")).require()

    await asyncio.gather(*(call() for _ in range(callers)))
    return next(numbers) / (monotonic() - start)


async def compare(address: str, rounds: int, seconds: float) -> None:
    async with AsyncClient(address) as plain, AsyncClient(address, combine_checks=True) as combined:
        for client in plain, combined:
            await rate(client, 16, seconds)
        print("| Callers | Plain checks/s | Combined checks/s | Median ratio |\n| --- | --- | --- | --- |")
        for callers in 1, 16, 256:
            # Alternate between the clients, so that other load on the machine affects both.
            pairs = [[await rate(client, callers, seconds) for client in (plain, combined)] for _ in range(rounds)]
            rates = " | ".join(f"{median(column):,.0f}" for column in zip(*pairs, strict=True))
            print(f"| {callers} | {rates} | {median(after / before for before, after in pairs):.2f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seconds", type=float, default=0.5, help="duration of each measurement")
    args = parser.parse_args()
    with TemporaryDirectory() as directory, Node(Path(directory)) as node:
        asyncio.run(compare(node.address, args.rounds, args.seconds))


if __name__ == "__main__":
    main()
