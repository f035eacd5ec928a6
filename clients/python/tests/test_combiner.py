"""Tests of `combine_checks`.

Scenarios run on the client's own event loop, where calls that start together are grouped deterministically: the first
is sent alone, and the others share a batch.
"""

import asyncio
import hashlib
import multiprocessing
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import wraps
from pathlib import Path
from typing import Any

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from harness import Node
from stand_in import MockNode, allow, unavailable
from support import TIMEOUT, random_person

from refrain import AsyncClient, Decision, account, email
from refrain._background import run
from refrain.v1.decision_pb2 import BatchCheckItem, BatchCheckRequest, BatchCheckResponse, ItemError


def scenario(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    return wraps(test)(lambda **fixtures: run(asyncio.wait_for(test(**fixtures), TIMEOUT / 2)))


def combining(address: str | list[str], **settings: Any) -> AsyncClient:
    return AsyncClient(address, combine_checks=True, **{"deadline": TIMEOUT, **settings})


def start(client: AsyncClient, count: int, purpose: str = "sale", **options: Any) -> list[asyncio.Task[Decision]]:
    return [asyncio.create_task(client.check(account(number), purpose, **options)) for number in range(count)]


def batch_sizes(mock: MockNode) -> list[int]:
    return sorted(len(request.items) for request in mock.requests if isinstance(request, BatchCheckRequest))


class Stall:
    """Delays a mock node's responses until `release` is set."""

    def __init__(self, mock: MockNode) -> None:
        self.batch_arrived, self.batch_ended, self.release = asyncio.Event(), asyncio.Event(), asyncio.Event()
        mock.respond = self._respond

    async def _respond(self, request: object) -> object:
        if is_batch := isinstance(request, BatchCheckRequest):
            self.batch_arrived.set()
        try:
            await self.release.wait()
        finally:
            if is_batch:
                self.batch_ended.set()
        return allow(request)


@pytest.mark.parametrize(
    ("count", "purpose_bytes", "sizes"), [(1, 4, []), (2, 4, []), (1003, 4, [2, 1000]), (6, 400_000, [2, 2])]
)
@scenario
async def test_batches_respect_limits(stand_in: MockNode, count: int, purpose_bytes: int, sizes: list[int]) -> None:
    async with combining(stand_in.address) as client:
        assert all(await asyncio.gather(*start(client, count, "x" * purpose_bytes)))
    assert batch_sizes(stand_in) == sizes
    assert len(stand_in.requests) == count - sum(sizes) + len(sizes)


@scenario
async def test_guards_combine_and_stamps_use_separate_batch(stand_in: MockNode) -> None:
    async with combining(stand_in.address) as client:

        @client.requires("sale", random_person)
        async def sell() -> bool:
            return True

        stamped = start(client, 3, want_stamp=True)
        assert all(await asyncio.gather(*stamped, sell(), sell(), sell()))
    assert batch_sizes(stand_in) == [2, 3]


@scenario
async def test_mixed_batch_matches_single_calls(node: Node) -> None:
    def summary(decision: Decision) -> object:
        return decision.reason, decision.error and vars(decision.error), bool(decision.answer and decision.answer.stamp)

    ada, grace = random_person(), random_person()
    cases: list[tuple[Any, str, Any]] = [
        (ada, "analytics", {}),
        (ada, "sale", {}),
        (email("invalid"), "sale", {}),
        (grace, "unknown", {}),
        (grace, "sale", {"min_revision": 1 << 60}),
        (grace, "sale", {"region": "nowhere"}),
        ([email("Combined@example.com"), email("combined@example.com"), ada], "sale", {}),
        (grace, "sale", {}),
        (ada, "marketing", {"want_stamp": True}),
        (grace, "marketing", {"want_stamp": True}),
        (grace, "x" * (1 << 20), {}),
    ]
    async with combining(node.address) as client:
        await client.opt_out(ada, "sale")
        # The first stamp registers a key, which changes the revision that errors quote.
        await client.check(ada, "sale", want_stamp=True)
        alone = [await client.check(person, purpose, **options) for person, purpose, options in cases]
        shared = await asyncio.gather(*(client.check(person, purpose, **options) for person, purpose, options in cases))
    assert list(map(summary, shared)) == list(map(summary, alone))
    assert len({decision.answer.decision_id for decision in shared if decision and decision.answer}) == 4


@pytest.mark.parametrize(
    "failure",
    [
        GRPCError(Status.PERMISSION_DENIED),
        GRPCError(Status.RESOURCE_EXHAUSTED),
        BatchCheckResponse(),
        BatchCheckResponse(results=[BatchCheckItem(error=ItemError(code=14, reason="NO_QUORUM"))] * 2),
    ],
)
@scenario
async def test_failed_batch_is_retried_as_single_calls(stand_in: MockNode, failure: object) -> None:
    def respond(request: object) -> object:
        if isinstance(request, BatchCheckRequest):
            return failure
        return allow(request) if stand_in.requests.count(request) > 1 else unavailable(request)

    stand_in.respond = respond
    async with combining(stand_in.address) as client:
        assert all(await asyncio.gather(*start(client, 3)))
    assert batch_sizes(stand_in) == [2]


@scenario
async def test_exceeded_quota_pauses_combining(stand_in: MockNode) -> None:
    limited = BatchCheckResponse(results=[BatchCheckItem(error=ItemError(code=8, reason="PRINCIPAL_LIMIT"))] * 2)
    stand_in.respond = lambda request: limited if isinstance(request, BatchCheckRequest) else allow(request)
    async with combining(stand_in.address) as client:
        for _ in range(2):
            assert all(await asyncio.gather(*start(client, 3)))
    assert batch_sizes(stand_in) == [2]


def test_item_quota_fails_no_check(tmp_path: Path) -> None:
    token = "secret" * 8
    (tmp_path / "node.toml").write_text(f"""
        [[principal]]
        name = "shop"
        token_sha256 = "{hashlib.sha256(token.encode()).hexdigest()}"
        limits = {{ items_per_second = 100 }}
        grant = [{{ permissions = ["check"] }}]
    """)

    async def exceed(address: str) -> None:
        async with combining(address, token=token) as client:
            for count in 1, 300, 20:
                assert all(await asyncio.gather(*start(client, count)))

    with Node(tmp_path, "--config", tmp_path / "node.toml") as node:
        run(exceed(node.address))


@scenario
async def test_hung_batch_delays_no_later_call_and_ends_on_close(stand_in: MockNode) -> None:
    stall = Stall(stand_in)
    async with combining(stand_in.address) as client:
        hung = start(client, 3)
        await stall.batch_arrived.wait()
        stand_in.respond = allow
        assert all(await asyncio.gather(*start(client, 3)))
    assert {decision.reason for decision in await asyncio.gather(*hung[1:], *start(client, 3))} == {"CLOSED"}


@scenario
async def test_timed_out_batch_gives_separate_errors_without_retry(stand_in: MockNode) -> None:
    Stall(stand_in)
    async with combining(stand_in.address, deadline=0.2) as client:
        decisions = await asyncio.gather(*start(client, 3))
    assert len({decision.error for decision in decisions if decision.error and decision.error.temporary}) == 3
    assert len(stand_in.requests) <= 2


@scenario
async def test_batch_fails_over(stand_in: MockNode, dead: str) -> None:
    async with combining([dead, stand_in.address]) as client:
        assert all(await asyncio.gather(*start(client, 3)))


@pytest.mark.parametrize("canceled", [2, 4])
@scenario
async def test_batch_is_canceled_only_with_last_caller(stand_in: MockNode, canceled: int) -> None:
    stall = Stall(stand_in)
    async with combining(stand_in.address) as client:
        calls = start(client, 4)
        await stall.batch_arrived.wait()
        for call in calls[:canceled]:
            call.cancel()
        await asyncio.wait(calls[:canceled])
        if calls[canceled:]:
            stall.release.set()
        await stall.batch_ended.wait()
        assert all(await asyncio.gather(*calls[canceled:]))
    assert len(stand_in.requests) <= 2


def test_check_sees_opt_out_across_event_loops_and_fork(node: Node) -> None:
    client = combining(node.address)

    async def opt_out_during_checks() -> None:
        person = random_person()
        assert await client.check(person, "sale")
        opt_out = asyncio.create_task(client.opt_out(person, "sale"))

        async def poll() -> None:
            while not opt_out.done():
                assert (await client.check(person, "sale")).error is None
            denied, allowed = await asyncio.gather(client.check(person, "sale"), client.check(person, "analytics"))
            assert (denied.reason, allowed.reason) == ("OPTED_OUT", "DEFAULT_ALLOW")

        await asyncio.gather(opt_out, *(poll() for _ in range(16)))

    child = multiprocessing.get_context("fork").Process(
        target=lambda: asyncio.run(opt_out_during_checks()), daemon=True
    )
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(asyncio.run, (opt_out_during_checks() for _ in range(12))))
    child.start()
    child.join(TIMEOUT)
    asyncio.run(client.close())
    assert child.exitcode == 0


@pytest.mark.parametrize("count", [1, 4])
@scenario
async def test_caller_timeouts_cause_failover(stand_in: MockNode, node: Node, count: int) -> None:
    Stall(stand_in)
    async with combining([stand_in.address, node.address]) as client:
        for _ in range(10):
            with suppress(TimeoutError):
                assert all(await asyncio.wait_for(asyncio.gather(*start(client, count, "service")), 0.5))
                return
    pytest.fail("the client never left the hung node")
