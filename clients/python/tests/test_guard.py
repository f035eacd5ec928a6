"""How `requires` combines with frameworks and other decorators."""

import asyncio
import inspect
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest import mock

import pytest
from celery import Celery
from django.dispatch import Signal, receiver
from django.views import View
from fastapi import APIRouter, FastAPI
from fastapi.testclient import TestClient

from refrain import Denied, account
from refrain.testing import StubClient

guard = StubClient().allow("sale").deny("sale", account(2)).requires("sale", lambda *_, user: account(user))


def assert_guarded(call: Callable[..., object]) -> None:
    assert call(user=1) == 1
    with pytest.raises(Denied):
        call(user=2)


def test_guard_above_route_is_rejected() -> None:
    router = APIRouter()
    with pytest.raises(TypeError, match=r"below @router\.get"):

        @guard
        @router.get(
            "/",
        )
        @guard
        def view(user: int) -> None: ...


def test_guard_above_task_or_receiver_is_rejected() -> None:
    with Celery(set_as_current=False) as app, pytest.raises(TypeError, match=r"below @app\.task"):

        @guard
        @app.task(shared=False)  # type: ignore[untyped-decorator]
        def job(user: int) -> None: ...

    with pytest.raises(TypeError, match="below @receiver"):

        @guard
        @receiver(Signal())  # type: ignore[untyped-decorator]
        def on_order(**_: object) -> None: ...


def test_guard_below_route_is_enforced() -> None:
    app = FastAPI()

    @app.get("/")
    @guard
    @mock.patch("os.altsep", None)
    def view(user: int) -> int:
        return user

    assert_guarded(lambda user: TestClient(app).get("/", params={"user": user}).json())
    assert_guarded(guard(view))


def test_property_is_rejected() -> None:
    target: Any = property()
    with pytest.raises(TypeError, match="function or method"):
        guard(target)


def test_guarded_class_checks_its_construction() -> None:
    assert_guarded(lambda user: guard(View)(user=user).user)


def test_static_and_class_methods_keep_their_binding() -> None:
    class Shop:
        @guard
        @staticmethod
        def static(user: int) -> int:
            return user

        @guard
        @classmethod
        def shared(cls, user: int) -> int:
            return user

    for method in Shop.static, Shop().static, Shop.shared, Shop().shared:
        assert_guarded(method)


def test_async_callables_stay_async() -> None:
    class Page(View):  # type: ignore[misc]
        async def get(self, *_: object, user: int) -> int:
            return user

        __call__ = get

    def call(function: Callable[..., Any], user: int) -> object:
        return asyncio.run(function(mock.Mock(method="GET"), user=user))

    for target in Page(), partial(Page()), Page.as_view():
        assert inspect.iscoroutinefunction(guard(target))
        assert_guarded(partial(call, guard(target)))
