import asyncio
import hashlib
import socket
from typing import Any
from uuid import UUID

import pytest
from google.rpc.error_details_pb2 import ErrorInfo
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from stand_in import StandIn
from support import PATIENCE, Node, patient, somebody, until

from refrain import AsyncClient, Client, Denied, Error, Identifier, account, email
from refrain.v1.decision_pb2 import BatchCheckResponse, CheckResponse


def test_an_opt_out_denies_and_an_opt_in_allows_again(client: Client) -> None:
    ada = somebody()
    assert client.check(ada, "marketing.email")
    client.opt_out(ada, "marketing")
    denied = client.check([somebody(), ada], "marketing.email")
    assert not denied and denied.reason == "OPTED_OUT"
    client.opt_in(ada, "marketing", evidence="a form")
    assert client.check(ada, "marketing.email")


def test_an_opt_in_from_before_an_opt_out_is_refused(client: Client) -> None:
    ada, clicked = somebody(), client.new_request_id()
    until(lambda: client.new_request_id()[:13] > clicked[:13])
    client.opt_out(ada, "sale")
    with pytest.raises(Error, match="OPTED_OUT_SINCE"):
        client.opt_in(ada, "sale", evidence="a form", request_id=clicked)


def test_a_hash_names_the_same_person(client: Client) -> None:
    client.opt_out(email("hash@example.com"), "sale")
    hashed = Identifier("email", sha256=hashlib.sha256(b"hash@example.com").digest())
    assert client.check(hashed, "sale").reason == "OPTED_OUT"


def test_an_identifier_that_is_named_twice_counts_once(client: Client) -> None:
    ada = somebody()
    client.opt_out([ada, ada], "sale")
    assert client.check([ada] * 17, "sale").reason == "OPTED_OUT"
    client.opt_in([ada, ada], "sale", evidence="a form")
    assert client.check([ada, ada], "sale").reason == "OPTED_IN"


def test_two_spellings_are_allowed_only_if_every_identifier_is(client: Client) -> None:
    twice, other = [email("Twice@example.com"), email("twice@example.com")], somebody()
    assert client.check([*twice, other], "sale")
    assert client.check(twice, "nonsense").reason == "PURPOSE_UNKNOWN"
    assert client.check([*twice, email("no address")], "sale").reason == "IDENTIFIER_INVALID"
    with client.permit([*twice, other], "sale") as permit:
        client.opt_out(other, "sale")
        assert permit.wait(PATIENCE).reason == "OPTED_OUT"
    # Asked for one by one, these are more than a batch.
    people = [twice, [other, *twice], [somebody()], [*twice, other]] * 130
    assert [it.reason for it in client.check_many(people, "sale")] == ["DEFAULT_ALLOW", "OPTED_OUT"] * 260


def test_a_stamp_for_a_part_of_the_person_is_not_handed_out(client: Client) -> None:
    person = [somebody(), email("Stamp@example.com"), email("stamp@example.com")]
    decision = client.check(person, "sale", want_stamp=True)
    assert decision and decision.answer and not decision.answer.stamp


def test_an_opt_out_with_two_spellings_is_taken(client: Client) -> None:
    person = [email("Spelt@example.com"), email("spelt@example.com"), somebody()]
    with pytest.raises(Error, match="DUPLICATE_IDENTIFIER") as raised:
        client.opt_out(person, "sale")
    assert raised.value.outcome == "opt_outs_taken"
    assert [it.reason for it in client.check_many(person, "sale")] == ["OPTED_OUT"] * 3


def test_bad_people_are_denied_and_their_neighbors_answered(client: Client) -> None:
    values: list[Any] = [None, 4711.0, float("nan"), True, b"x", "", " ", "\ud800", "x" * 5_000_000]
    bad: list[Any] = [*map(account, values), None, "ada", [], [*map(account, range(5000))], [somebody(), None]]
    *refused, good = client.check_many([*bad, somebody()], "sale")
    assert good and not any(refused)
    assert all(it.error and it.error.bad_identifier for it in refused)


def test_an_opt_out_is_taken_beside_a_bad_identifier(client: Client) -> None:
    ada = somebody()
    with pytest.raises(Error) as raised:
        client.opt_out([ada, Identifier("email")], "sale")
    assert raised.value.outcome == "opt_outs_taken"
    assert client.check(ada, "sale").reason == "OPTED_OUT"


def test_more_people_than_a_batch_keep_their_order(client: Client) -> None:
    people = [somebody() for _ in range(2001)]
    client.opt_out(people[1000], "sale")
    decisions = client.check_many(people, "sale")
    assert len(decisions) == 2001
    assert [at for at, it in enumerate(decisions) if not it] == [1000]
    with pytest.raises(TypeError):
        bool(decisions)


def test_a_dead_cluster_allows_nothing(dead: str) -> None:
    with Client(dead, deadline=0.1) as client:
        assert not client.check(somebody(), "sale")
        assert list(map(bool, client.check_many([somebody()] * 1001, "sale"))) == [False] * 1001
        with pytest.raises(Error, match="CONNECTION_FAILED"):
            client.permit(somebody(), "sale")
        with pytest.raises(Error, match="CONNECTION_FAILED"):
            client.watch()
        with pytest.raises(Error) as raised:
            client.opt_out(somebody(), "sale")
        assert raised.value.outcome == "not_applied"


def test_a_silent_node_is_left_for_the_next(node: Node) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with Client([address, node.address], deadline=2) as client:
            until(lambda: client.check(somebody(), "sale"))


def test_retries_keep_one_id_and_the_doubt(stand_in: StandIn) -> None:
    info = ErrorInfo(reason="PERMISSION_DENIED", metadata={"outcome": "not_applied"})
    answers = [GRPCError(Status.UNAVAILABLE), GRPCError(Status.PERMISSION_DENIED, "no", [info])]
    stand_in.answer = lambda _: answers.pop(0)
    with patient(stand_in.address) as client, pytest.raises(Error) as raised:
        client.opt_out(somebody(), "sale")
    assert [it.request_id for it in stand_in.requests] == [raised.value.request_id] * 2
    assert UUID(raised.value.request_id).version == 7
    assert raised.value.outcome == "unknown"


def test_answers_against_the_contract_deny(stand_in: StandIn) -> None:
    with patient(stand_in.address) as client:
        decisions = [client.check(somebody(), "sale", min_revision=9)]
        stand_in.answer = lambda _: CheckResponse()
        decisions.append(client.check(somebody(), "sale"))
        stand_in.answer = lambda _: BatchCheckResponse()
        decisions += client.check_many([somebody()], "sale")
    assert [(bool(it), it.reason) for it in decisions] == [(False, "ANSWER_INVALID")] * 3


def test_a_decorated_function_runs_only_after_an_allow(client: Client) -> None:
    ada, ran = somebody(), list[Identifier]()
    guarded = client.requires("sale", lambda who: who)(ran.append)
    guarded(ada)
    with pytest.raises(Error, match="PURPOSE_UNKNOWN"):
        client.requires("nonsense", lambda who: who)(ran.append)(ada)
    client.opt_out(ada, "sale")
    with pytest.raises(Denied):
        guarded(ada)
    assert ran == [ada]


def test_the_async_client_does_the_same(node: Node) -> None:
    async def story() -> None:
        ada = somebody()
        async with AsyncClient(node.address, deadline=PATIENCE, permit_life=600) as client:
            pending = client.check(ada, "sale")
            with pytest.raises(TypeError, match="await"):
                bool(pending)
            assert await asyncio.create_task(pending)
            with await client.watch() as events, await client.permit(ada, "sale") as permit:
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(0.01):
                        async for _ in events:
                            pass
                done = await client.opt_out(ada, "sale")
                assert (await permit).reason == "OPTED_OUT"
                while (event := await anext(events)).revision < done.revision:
                    pass
                assert event.id == done.event_id
            await client.opt_in(ada, "sale", evidence="a form")
            assert all(await client.check_many([ada], "sale"))
        assert (await client.check(ada, "sale")).reason == "CLOSED"

    asyncio.run(story())


def test_an_opt_out_outlives_its_cancelled_caller(node: Node, client: Client) -> None:
    person = somebody()

    async def hang_up() -> None:
        async with AsyncClient(node.address, deadline=PATIENCE) as other:
            call = asyncio.ensure_future(other.opt_out(person, "sale"))
            asyncio.get_running_loop().call_soon(call.cancel)
            with pytest.raises(asyncio.CancelledError):
                await call
            until(lambda: client.check(person, "sale").reason == "OPTED_OUT")

    asyncio.run(hang_up())
