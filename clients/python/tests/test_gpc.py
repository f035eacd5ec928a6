import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import fastapi
import flask
import pytest
from django.http.request import HttpHeaders
from stand_in import MockNode
from support import new_client, random_person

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


def call_guarded(client: Client, is_async: bool, *args: object, **kwargs: object) -> None:
    async def view(*_: object, **__: object) -> None:
        pass

    person = random_person()
    guard = client.requires("sale", lambda *_, **__: person)
    if is_async:
        asyncio.run(guard(view)(*args, **kwargs))
    else:
        guard(lambda *_, **__: None)(*args, **kwargs)


def asgi_request(*values: str) -> fastapi.Request:
    return fastapi.Request({"type": "http", "headers": [(b"sec-gpc", value.encode()) for value in values]})


def test_header_denies_without_being_recorded(client: Client, is_async: bool) -> None:
    with pytest.raises(Denied, match="OPTED_OUT"):
        call_guarded(client, is_async, asgi_request("1"))
    person = random_person()
    assert not client.check(person, "sale", gpc=True)
    assert client.check(person, "analytics", gpc=True)
    assert client.check(person, "sale")


def test_guard_finds_header_in_arguments(stand_in: MockNode, is_async: bool) -> None:
    arguments = [
        (asgi_request("1"), True),
        (asgi_request("0", "1"), True),
        (asgi_request("0, 1"), True),
        (SimpleNamespace(headers=HttpHeaders({"HTTP_SEC_GPC": "1"})), True),
        (SimpleNamespace(request=asgi_request("1")), True),
        (asgi_request("0, 11"), False),
        (asgi_request(), False),
        (SimpleNamespace(headers=["sec-gpc"]), False),
        (SimpleNamespace(headers={1: None}), False),
        (MagicMock(), False),
        # Outside a request, this proxy raises on every attribute access.
        (flask.request, False),
    ]
    with new_client(stand_in.address) as client:
        for argument, expected in arguments:
            stand_in.requests.clear()
            call_guarded(client, is_async, "first", argument)
            call_guarded(client, is_async, named=argument)
            assert [request.gpc for request in stand_in.requests] == [expected] * 2, argument


def test_guard_finds_header_in_flask_context(stand_in: MockNode, is_async: bool) -> None:
    with new_client(stand_in.address) as client:
        for value in "1", "0":
            with flask.Flask("shop").test_request_context(headers={"Sec-GPC": value}):
                call_guarded(client, is_async)
    assert [request.gpc for request in stand_in.requests] == [True, False]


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
