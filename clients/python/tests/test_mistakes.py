"""Mistakes in identifiers. The behavior that all clients share is in tests/conformance."""

import asyncio
import base64
import hashlib
import logging
from collections.abc import Iterator
from typing import Any
from unittest.mock import Mock
from uuid import UUID, uuid4

import pandas
import polars
import pytest
from harness import Node, binary, run, wait_until
from stand_in import MockNode, responding_with
from support import TIMEOUT, new_client

from refrain import AsyncClient, Client, Error, Identifier, IdentifierWarning, account, device, email, phone
from refrain.testing import StubClient
from refrain.v1.decision_pb2 import CheckResponse
from refrain.v1.types_pb2 import DECISION_ALLOW

Log = pytest.LogCaptureFixture
ADDRESS, NUMBER, ZEROS = "ada@example.com", "+442079460958", str(UUID(int=0))
MISTAKE = Identifier("account_id", "42")
BOB = [email("bob@example.com"), MISTAKE]
WARNING = IdentifierWarning(reason="TYPE_UNKNOWN", identifier_type="acount", message="unknown type")
each_frame = pytest.mark.parametrize("frame", [pandas.DataFrame, polars.DataFrame], ids=["pandas", "polars"])


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A separate node, because the watch tests expect the shared one to have a single namespace."""
    with Node(tmp_path_factory.mktemp("mistakes")) as node:
        yield node


@pytest.fixture
def namespace(node: Node) -> str:
    name = f"n{uuid4().hex[:16]}"
    run(binary(), "namespace", "add", name, "--endpoint", node.address)
    return name


@pytest.fixture
def client(node: Node, namespace: str) -> Iterator[Client]:
    with new_client(node.address, namespace=namespace) as client:
        client.opt_out([email(ADDRESS), phone(NUMBER), account(42)], "sale")
        yield client


def test_guard_runs_and_warns_once(client: Client, caplog: Log) -> None:
    guarded = client.requires("sale", lambda: BOB)(Mock(return_value="ran"))
    assert [guarded(), guarded()] == ["ran", "ran"]
    assert caplog.text.count("TYPE_UNKNOWN") == 1


@pytest.mark.usefixtures("client")
def test_async_client_warns_once(node: Node, namespace: str, caplog: Log) -> None:
    async def main() -> None:
        async with AsyncClient(node.address, namespace=namespace, deadline=TIMEOUT, permit_life=600) as client:
            with await client.permit(BOB, "sale") as permit:
                assert "TYPE_UNKNOWN" in caplog.text
                assert permit.decision.warnings == (await client.check(BOB, "sale")).warnings
            frame = polars.DataFrame({"id": ["1"], "tv": ["2"], "email": [""]})
            rows = await client.scrub(frame, "sale", {"id": "account_id", "tv": "ctv"})
            assert (rows.warnings[0].nearest_type, rows.unchecked_columns) == ("account", ("email",))

    asyncio.run(main())
    assert caplog.text.count("TYPE_UNKNOWN") == 1


def test_permit_renewal_logs_new_warning(stand_in: MockNode, caplog: Log) -> None:
    with new_client(stand_in.address) as client, client.permit(MISTAKE, "sale") as permit:
        stand_in.respond = responding_with(CheckResponse(decision=DECISION_ALLOW, warnings=[WARNING]))
        wait_until(lambda: "TYPE_UNKNOWN" in caplog.text)
        assert permit


def test_log_is_bounded(stand_in: MockNode, caplog: Log) -> None:
    warnings = [IdentifierWarning(reason="TYPE_UNKNOWN", identifier_type=f"t{index}") for index in range(300)]
    stand_in.respond = responding_with(CheckResponse(decision=DECISION_ALLOW, warnings=warnings))
    with new_client(stand_in.address) as client:
        assert [len(one.warnings) for one in client.check_many([MISTAKE] * 2, "sale")] == [300, 300]
    assert (caplog.text.count("TYPE_UNKNOWN"), caplog.text.count("not logged")) == (256, 1)


def test_faulty_logger_changes_no_decision(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    handle = Mock(side_effect=RuntimeError)
    monkeypatch.setattr(logging.getLogger("refrain"), "handle", handle)
    assert client.check(BOB, "sale") and handle.called


def test_stub_returns_configured_warnings() -> None:
    stub = StubClient().allow("sale", warnings=[WARNING]).deny("analytics", warnings=[WARNING])
    assert stub.check(MISTAKE, "sale").warnings == stub.check(MISTAKE, "analytics").warnings == (WARNING,)


def test_duplicate_spellings_keep_warnings_and_ignore_zero_id(client: Client) -> None:
    client.opt_out(device(ZEROS), "sale")
    twice = [email("Bob@example.com"), email("bob@example.com")]
    decision = client.check([Identifier("acount", "1"), *twice, device(ZEROS), MISTAKE], "sale")
    assert decision and {one.identifier_type for one in decision.warnings} == {"acount", "account_id"}
    assert client.check([device(ZEROS), device(f" {ZEROS}"), account("null")], "sale").reason == "OPTED_OUT"


@each_frame
def test_scrub_reads_hashes(client: Client, frame: Any, caplog: Log) -> None:
    forms: list[Any] = [bytes, bytes.hex, base64.b64encode, lambda digest: digest.hex().upper()]
    for kind, value in ("sha256_email", ADDRESS), ("sha256_phone", NUMBER), ("email_sha256", ADDRESS):
        for form in forms:
            cells = [form(hashlib.sha256(text.encode()).digest()) for text in (value, "other")]
            rows = client.scrub(frame({"hash": cells}), "sale", {"hash": kind})
            assert (rows.denied["hash"].to_list(), rows.allowed["hash"].to_list()) == (cells[:1], cells[1:])
    assert not caplog.messages
    truncated = hashlib.sha256(ADDRESS.encode()).digest()[:20]
    assert len(client.scrub(frame({"hash": [truncated]}), "sale", {"hash": "sha256_email"}).unreadable) == 1


def test_scrub_passes_hash_type_through(stand_in: MockNode) -> None:
    with new_client(stand_in.address) as client:
        client.scrub(pandas.DataFrame({"h": ["AB" * 32, memoryview(b"\xab" * 32)]}), "sale", {"h": "sha256_email"})
    sent = [(one.type, one.value) for item in stand_in.requests[0].items for one in item.identifiers]
    assert sent == [("sha256_email", "AB" * 32), ("sha256_email", "ab" * 32)]


@each_frame
def test_scrub_stops_for_addresses_until_their_type_is_written(client: Client, frame: Any) -> None:
    rows = frame({"to": [ADDRESS], "tv": ["1"]})
    for _ in range(2):
        with pytest.raises(Error, match=r"'to'.*login.*TYPE_NOT_EMAIL"):
            client.scrub(rows, "sale", {"to": "login", "tv": "ctv"})
    client.opt_out(Identifier("login", ADDRESS), "sale")
    assert len(client.scrub(rows, "sale", {"to": "login", "tv": "ctv"}).denied) == 1


@each_frame
def test_scrub_warns_about_one_address_among_names(client: Client, frame: Any) -> None:
    columns = {"to": "login", "tv": "ctv"}
    rows = client.scrub(frame({"to": ["bob@example.com", "eve", "joe"], "tv": ["1"] * 3}), "sale", columns)
    assert (len(rows.allowed), rows.warnings[0].reason) == (3, "TYPE_NOT_EMAIL")
    with pytest.raises(Error, match="TYPE_NOT_EMAIL"):
        client.scrub(frame({"to": ["bob@example.com", "eve", "", None], "tv": ["1"] * 4}), "sale", columns)


@each_frame
def test_scrub_fails_for_undeclared_type(client: Client, node: Node, namespace: str, frame: Any) -> None:
    run(binary(), "namespace", "configure", namespace, "--identifier-types", "email,phone", "--endpoint", node.address)
    with pytest.raises(Error, match=r"phone.*IDENTIFIER_TYPE_UNDECLARED"):
        client.scrub(frame({"id": ["42"]}), "sale", {"id": "account_id"})


@each_frame
def test_scrub_ignores_zero_id_beside_real_one(client: Client, frame: Any) -> None:
    client.opt_out(device(ZEROS), "sale")
    table = frame({"id": ["1", "42", None], "ad": [ZEROS] * 3})
    rows = client.scrub(table, "sale", {"id": "account", "ad": "device"})
    assert (rows.allowed["id"].to_list(), len(rows.denied)) == (["1"], 2)
    assert [one.reason for one in rows.warnings] == ["VALUE_PLACEHOLDER"]


@each_frame
def test_scrub_reports_unchecked_columns(client: Client, frame: Any, caplog: Log) -> None:
    unchecked = ("id", "account", "account_id", "User ID", "crmUserId", "ios_idfa", "billingEmail", "sha256_phone")
    others = ("order_id", "account_balance", "email_verified", "has_phone", "customer_id")
    table = frame({name: ["42"] for name in unchecked + others} | {"email": ["bob@example.com"]})
    for _ in range(2):
        rows = client.scrub(table, "sale", {"email": "email", "customer_id": "ignore"})
        assert (len(rows.allowed), rows.unchecked_columns) == (1, unchecked)
    assert [message.split("'")[1] for message in caplog.messages] == list(unchecked)
    with pytest.raises(Error, match="at least one identifier column"):
        client.scrub(table, "sale", {"email": "ignore"})
