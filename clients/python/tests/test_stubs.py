import asyncio
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest
from celery import Celery

from refrain import (
    AsyncChecker,
    AsyncClient,
    Checker,
    Client,
    Denied,
    Error,
    Identifier,
    account,
    requires,
)
from refrain.celery import current_permit, guarded
from refrain.testing import AsyncStubClient, StubClient


def assert_guarded(call: Callable[[int], object], stub: StubClient | AsyncStubClient) -> None:
    with pytest.raises(Error, match="STUB_UNCONFIGURED"):
        call(1)
    stub.allow("sale").deny("sale", account("2")).fail("sale", account(3))
    assert call(1) == "ran"
    with pytest.raises(Denied, match="OPTED_OUT"):
        call(2)
    with pytest.raises(Error, match="CONNECTION_FAILED"):
        call(3)
    assert stub.checks == [(account(number), "sale") for number in (1, 1, 2, 3)]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("patched", [None, Client, AsyncClient])
@pytest.mark.parametrize("kind", [StubClient, AsyncStubClient])
def test_guard_follows_stub(
    kind: type[StubClient | AsyncStubClient],
    patched: type[Client | AsyncClient] | None,
    is_async: bool,
    dead: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stub = kind()
    checker: Checker | AsyncChecker = patched(dead) if patched else stub
    guard = requires(checker, "sale", account)
    handler, async_handler = guard(lambda _: "ran"), guard(respond)
    monkeypatch.setattr(checker, "check", stub.check)
    assert_guarded((lambda number: asyncio.run(async_handler(number))) if is_async else handler, stub)


async def respond(_: int) -> str:
    return "ran"


def test_celery_guard_follows_stub() -> None:
    def job(_: int) -> str:
        assert current_permit().wait(0)
        return "ran"

    stub = StubClient()
    with Celery(broker="memory://", set_as_current=False) as app:
        register = app.task(base=guarded(stub, "sale", account), shared=False)
        assert_guarded(register(job), stub)


def test_guard_rejects_unconfigured_mock() -> None:
    with pytest.raises(TypeError, match="must return a Decision"):
        requires(Mock(), "sale", account)(lambda _: "ran")(1)


def test_stub_applies_no_rules() -> None:
    stub = AsyncStubClient().allow("marketing", account(1))
    assert not asyncio.run(stub.check(account(1), "marketing.email"))
    decisions = asyncio.run(stub.check_many([account(1), [account(1), account(2)]], "marketing"))
    assert [decision.reason for decision in decisions] == ["DEFAULT_ALLOW", "STUB_UNCONFIGURED"]


@pytest.mark.parametrize("args", [(account(1), "sale"), ("sale", "ada@example.com")])
def test_stub_rejects_invalid_configuration(args: Any) -> None:
    with pytest.raises(TypeError, match="expected a purpose"):
        StubClient().deny(*args)


@pytest.mark.parametrize(
    ("person", "reason"),
    [
        ([], "IDENTIFIERS_REQUIRED"),
        (None, "IDENTIFIER_INVALID"),
        (Identifier("account"), "IDENTIFIER_INVALID"),
        (account(""), "IDENTIFIER_INVALID"),
        ([account(1), account(" \t")], "IDENTIFIER_INVALID"),
    ],
)
def test_stub_rejects_missing_or_blank_identifier(person: Any, reason: str) -> None:
    stub = StubClient().allow("sale")
    error = stub.check(person, "sale").error
    assert error and (error.reason, error.code) == (reason, "INVALID_ARGUMENT")
    with pytest.raises(Error, match=reason):
        stub.permit(person, "sale")
    with pytest.raises(Error, match=reason):
        stub.on_signal("recorded").report_signal(person)


def test_stub_accepts_hash_and_token() -> None:
    person = [Identifier("email", sha256=bytes(32)), Identifier("email", token="t")]
    assert StubClient().allow("sale").check(person, "sale")


@pytest.mark.parametrize("is_async", [False, True])
def test_stub_returns_configured_signal_result(is_async: bool) -> None:
    stub: StubClient | AsyncStubClient = AsyncStubClient() if is_async else StubClient()

    def report() -> bool:
        if isinstance(stub, AsyncStubClient):
            return asyncio.run(stub.report_signal(account(1))).changed
        return stub.report_signal(account(1)).changed

    with pytest.raises(Error, match="STUB_UNCONFIGURED"):
        report()
    stub.on_signal("recorded")
    assert report()
    stub.on_signal(Error("NO_QUORUM", "no quorum", "UNAVAILABLE"))
    with pytest.raises(Error, match="NO_QUORUM"):
        report()
    assert stub.signals == [account(1)] * 3
    with pytest.raises(TypeError, match="recorded"):
        stub.on_signal("spooled")  # type: ignore[arg-type]
