import asyncio
from typing import Any

import pytest
from support import random_person

from refrain import Client, Denied, Error, Identifier, requires
from refrain.testing import AsyncStubClient, StubClient

pytestmark = pytest.mark.parametrize("is_async", [False, True])
each_stub = pytest.mark.parametrize("stub_class", [StubClient, AsyncStubClient])


def visit(client: Any, is_async: bool, header: object, person: Identifier) -> str:
    async def view(_: object) -> str:
        return "ran"

    guard = client.requires("sale", lambda _: person, forward_gpc=lambda header: header)
    try:
        return str(asyncio.run(guard(view)(header)) if is_async else guard(lambda _: "ran")(header))
    except (Denied, Error) as refusal:
        return refusal.reason


def test_forwarded_signal_denies_until_later_opt_in(client: Client, is_async: bool) -> None:
    person = random_person()
    assert [visit(client, is_async, header, person) for header in (None, "1", None)] == ["ran", *["OPTED_OUT"] * 2]
    client.opt_in(person, ["sale"], evidence="form")
    assert visit(client, is_async, "1", person) == "ran"


@each_stub
@pytest.mark.parametrize(("header", "count"), [("1", 1), ("0, 1", 1), (["0", "1"], 1), ("10", 0), ("", 0), (None, 0)])
def test_only_value_one_is_forwarded(stub_class: Any, is_async: bool, header: object, count: int) -> None:
    stub, person = stub_class().allow("sale").on_signal("recorded"), random_person()
    assert visit(stub, is_async, header, person) == "ran"
    assert stub.signals == [person] * count


@each_stub
def test_failed_signal_prevents_check(stub_class: Any, is_async: bool) -> None:
    stub = stub_class().allow("sale").on_signal(Error("NO_QUORUM", "outage", "UNAVAILABLE"))
    assert visit(stub, is_async, "1", random_person()) == "NO_QUORUM"
    assert not stub.checks


@pytest.mark.parametrize("mistake", [True, b"1", {"sec-gpc": "1"}])
def test_wrong_types_are_rejected(is_async: bool, mistake: Any) -> None:
    with pytest.raises(TypeError, match="Sec-GPC"):
        visit(StubClient().allow("sale"), is_async, mistake, random_person())
    with pytest.raises(TypeError, match="Sec-GPC"):
        requires(StubClient(), "sale", random_person, forward_gpc=mistake)
    with pytest.raises(TypeError, match="report_signal"):
        requires(mistake, "sale", random_person, forward_gpc=lambda: "1")
