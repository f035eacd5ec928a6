import asyncio
import hashlib
import socket
from typing import Any
from uuid import UUID, uuid4

import pytest
from google.rpc.error_details_pb2 import ErrorInfo
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from harness import Node, wait_until
from stand_in import MockNode
from support import TIMEOUT, new_client, random_person

from refrain import AsyncClient, Client, Denied, Error, Identifier, Processing, account, email, identifier_messages
from refrain.v1.decision_pb2 import BatchCheckResponse, CheckResponse
from refrain.v1.preference_pb2 import BatchWriteItem


def test_opt_out_denies_and_opt_in_allows(client: Client) -> None:
    ada = random_person()
    assert client.check(ada, "marketing.email")
    client.opt_out(ada, "marketing")
    denied = client.check([random_person(), ada], "marketing.email")
    assert not denied and denied.reason == "OPTED_OUT"
    client.opt_in(ada, "marketing", evidence="a form")
    assert client.check(ada, "marketing.email")


def test_batch_write_returns_the_result_of_each_item(client: Client) -> None:
    ada, bob, eve = (f"{uuid4()}@example.com" for _ in range(3))
    items = [
        BatchWriteItem(change={"identifiers": [{"type": "email", "value": address}], "opt_out": purposes})
        for address, purposes in [(ada, ["sale"]), (bob, ["nothing"]), (eve, ["sale", "nothing"])]
    ]
    recorded, *errors = client.batch_write(items)
    assert not isinstance(recorded, Error)
    assert recorded.changed and recorded.request_id == items[0].request_id
    assert [(error.reason, error.outcome) for error in errors if isinstance(error, Error)] == [
        ("PURPOSE_UNKNOWN", "not_applied"),
        ("PURPOSE_UNKNOWN", "opt_outs_taken"),
    ]
    assert [bool(client.check(email(address), "sale")) for address in (ada, bob, eve)] == [False, True, False]


def test_opt_in_reverses_an_earlier_item(client: Client) -> None:
    ada = random_person()
    identifiers = identifier_messages(ada)
    opt_in = BatchWriteItem(change={"identifiers": identifiers, "opt_in": ["sale"], "evidence": {"statement": "form"}})
    results = client.batch_write([BatchWriteItem(change={"identifiers": identifiers, "opt_out": ["sale"]}), opt_in])
    assert not any(isinstance(result, Error) for result in results)
    assert client.check(ada, "sale")
    assert client.batch_write([]) == []


def test_async_client_handles_changed_address_and_erasure(node: Node) -> None:
    async def scenario() -> None:
        old, new = random_person(), random_person()
        async with AsyncClient(node.address, deadline=TIMEOUT) as client:
            assert "sale" in (await client.report_signal(old)).purposes
            assert (await client.link_identifiers([old, new])).changed
            assert "sale" in [preference.purpose for preference in (await client.preferences(new)).preferences]
            assert (await client.unsubscribe_link(new, "marketing")).path.startswith("/u/")
            assert (await client.page_link(new)).path.startswith("/u/")
            preview = await client.erase_person(new, linked=True, preview=True)
            assert await client.check(old, "marketing")
            assert (await client.erase_person(new, linked=True, scope=preview.scope)).confirmation
            assert (await client.check(old, "marketing")).reason == "OPTED_OUT"

    asyncio.run(scenario())


def test_report_with_decision_id_is_not_a_violation(node: Node) -> None:
    ada = random_person()
    with new_client(node.address, service="reporter") as client:
        answer = client.check(ada, "sale").answer
        assert answer is not None
    uses = [Processing(ada, "sale", decision_id=answer.decision_id), Processing(ada, "sale"), Processing(ada, "nope")]

    async def report() -> Any:
        async with AsyncClient(node.address, service="reporter", deadline=TIMEOUT) as client:
            return await client.report_processing(uses)

    result = asyncio.run(report())
    assert [[one.index for one in found] for found in (result.violations, result.refused)] == [[1], [2]]


def test_opt_in_older_than_opt_out_is_rejected(client: Client) -> None:
    ada, clicked = random_person(), client.new_request_id()
    wait_until(lambda: client.new_request_id()[:13] > clicked[:13])
    client.opt_out(ada, "sale")
    with pytest.raises(Error, match="OPTED_OUT_SINCE"):
        client.opt_in(ada, "sale", evidence="a form", request_id=clicked)


def test_hashed_identifier_matches_plain_value(client: Client) -> None:
    client.opt_out(email("hash@example.com"), "sale")
    hashed = Identifier("email", sha256=hashlib.sha256(b"hash@example.com").digest())
    assert client.check(hashed, "sale").reason == "OPTED_OUT"


def test_repeated_identifier_is_deduplicated(client: Client) -> None:
    ada = random_person()
    client.opt_out([ada, ada], "sale")
    assert client.check([ada] * 17, "sale").reason == "OPTED_OUT"
    client.opt_in([ada, ada], "sale", evidence="a form")
    assert client.check([ada, ada], "sale").reason == "OPTED_IN"


def test_duplicate_spellings_use_strictest_decision(client: Client) -> None:
    twice, other = [email("Twice@example.com"), email("twice@example.com")], random_person()
    assert client.check([*twice, other], "sale")
    assert client.check(twice, "nonsense").reason == "PURPOSE_UNKNOWN"
    assert client.check([*twice, email("no address")], "sale").reason == "IDENTIFIER_INVALID"
    with client.permit([*twice, other], "sale") as permit:
        client.opt_out(other, "sale")
        assert permit.wait(TIMEOUT).reason == "OPTED_OUT"
    people = [twice, [other, *twice], [random_person()], [*twice, other]] * 130
    assert [decision.reason for decision in client.check_many(people, "sale")] == ["DEFAULT_ALLOW", "OPTED_OUT"] * 260


def test_opt_out_with_duplicate_spellings_is_applied(client: Client) -> None:
    person = [email("Spelt@example.com"), email("spelt@example.com"), random_person()]
    client.opt_out(person, "sale")
    assert [decision.reason for decision in client.check_many(person, "sale")] == ["OPTED_OUT"] * 3


def test_invalid_identifiers_fail_only_their_batch_items(client: Client) -> None:
    values: list[Any] = [None, 4711.0, float("nan"), True, b"x", "", " ", "\ud800", "x" * 5_000_000]
    bad: list[Any] = [*map(account, values), None, "ada", [], [*map(account, range(5000))], [random_person(), None]]
    *rejected, good = client.check_many([*bad, random_person()], "sale")
    assert good and not any(rejected)
    assert all(decision.error and decision.error.bad_identifier for decision in rejected)


def test_opt_out_applies_despite_invalid_identifier(client: Client) -> None:
    ada = random_person()
    with pytest.raises(Error) as raised:
        client.opt_out([ada, Identifier("email")], "sale")
    assert raised.value.outcome == "opt_outs_taken"
    assert client.check(ada, "sale").reason == "OPTED_OUT"


def test_check_many_preserves_order_across_batches(client: Client) -> None:
    people = [random_person() for _ in range(2001)]
    client.opt_out(people[1000], "sale")
    decisions = client.check_many(people, "sale")
    assert len(decisions) == 2001
    assert [index for index, decision in enumerate(decisions) if not decision] == [1000]
    with pytest.raises(TypeError):
        bool(decisions)


def test_unreachable_cluster_fails_closed(dead: str) -> None:
    with Client(dead, deadline=0.1) as client:
        assert not client.check(random_person(), "sale")
        assert list(map(bool, client.check_many([random_person()] * 1001, "sale"))) == [False] * 1001
        with pytest.raises(Error, match="CONNECTION_FAILED"):
            client.permit(random_person(), "sale")
        with pytest.raises(Error, match="CONNECTION_FAILED"):
            client.watch()
        with pytest.raises(Error) as raised:
            client.opt_out(random_person(), "sale")
        assert raised.value.outcome == "not_applied"


def test_unresponsive_node_triggers_failover(node: Node) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with Client([address, node.address], deadline=2) as client:
            wait_until(lambda: client.check(random_person(), "sale"))


def test_retries_keep_request_id_and_unknown_outcome(stand_in: MockNode) -> None:
    info = ErrorInfo(reason="PERMISSION_DENIED", metadata={"outcome": "not_applied"})
    responses = [GRPCError(Status.UNAVAILABLE), GRPCError(Status.PERMISSION_DENIED, "no", [info])]
    stand_in.respond = lambda _: responses.pop(0)
    with new_client(stand_in.address) as client, pytest.raises(Error) as raised:
        client.opt_out(random_person(), "sale")
    assert [request.request_id for request in stand_in.requests] == [raised.value.request_id] * 2
    assert UUID(raised.value.request_id).version == 7
    assert raised.value.outcome == "unknown"


def test_invalid_responses_deny(stand_in: MockNode) -> None:
    with new_client(stand_in.address) as client:
        decisions = [client.check(random_person(), "sale", min_revision=9)]
        stand_in.respond = lambda _: CheckResponse()
        decisions.append(client.check(random_person(), "sale"))
        stand_in.respond = lambda _: BatchCheckResponse()
        decisions += client.check_many([random_person()], "sale")
    assert [(bool(decision), decision.reason) for decision in decisions] == [(False, "ANSWER_INVALID")] * 3


def test_decorated_function_runs_only_when_allowed(client: Client) -> None:
    ada, ran = random_person(), list[Identifier]()
    guarded = client.requires("sale", lambda person: person)(ran.append)
    guarded(ada)
    with pytest.raises(Error, match="PURPOSE_UNKNOWN"):
        client.requires("nonsense", lambda person: person)(ran.append)(ada)
    client.opt_out(ada, "sale")
    with pytest.raises(Denied):
        guarded(ada)
    assert ran == [ada]


def test_async_client_supports_checks_writes_and_watches(node: Node) -> None:
    async def scenario() -> None:
        ada = random_person()
        async with AsyncClient(node.address, deadline=TIMEOUT, permit_life=600) as client:
            pending = client.check(ada, "sale")
            with pytest.raises(TypeError, match="await"):
                bool(pending)
            assert await asyncio.create_task(pending)
            with await client.watch() as events, await client.permit(ada, "sale") as permit:
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(0.01):
                        async for _ in events:
                            pass
                response = await client.opt_out(ada, "sale")
                assert (await permit).reason == "OPTED_OUT"
                while (event := await anext(events)).revision < response.revision:
                    pass
                assert event.id == response.event_id
            await client.opt_in(ada, "sale", evidence="a form")
            assert (await client.site_link(ada, minutes=5)).path.startswith("/u/")
            assert all(await client.check_many([ada], "sale"))
        assert (await client.check(ada, "sale")).reason == "CLOSED"

    asyncio.run(scenario())


def test_opt_out_survives_caller_cancellation(node: Node, client: Client) -> None:
    person = random_person()

    async def hang_up() -> None:
        async with AsyncClient(node.address, deadline=TIMEOUT) as other:
            call = asyncio.ensure_future(other.opt_out(person, "sale"))
            asyncio.get_running_loop().call_soon(call.cancel)
            with pytest.raises(asyncio.CancelledError):
                await call
            wait_until(lambda: client.check(person, "sale").reason == "OPTED_OUT")

    asyncio.run(hang_up())


@pytest.mark.parametrize(
    ("person", "text"),
    [
        ([account(number) for number in range(1, 18)], "TOO_MANY_IDENTIFIERS"),
        (account(7.0), "str, int or UUID"),  # type: ignore[arg-type]
    ],
)
def test_identifier_error_names_cause(client: Client, person: Any, text: str) -> None:
    for decision in (client.check(person, "sale"), *client.check_many([person], "sale")):
        assert text in str(decision.error)
