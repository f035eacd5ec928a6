"""Task classes, direct calls and eager mode, without a worker."""

from collections.abc import Iterator
from itertools import permutations
from typing import Any
from unittest.mock import Mock

import flask
import pytest
from celery import Celery, Task, chord
from pydantic import BaseModel
from support import TIMEOUT

from refrain import Client, Denied, Error, account
from refrain.celery import current_permit, guarded
from refrain.testing import StubClient

web = flask.Flask("shop")
stub = StubClient().allow("sale").deny("sale", account("out")).allow("analytics").deny("analytics", account("shy"))
Sale: Any = guarded(stub, "sale", account)
Analytics = guarded(stub, "analytics", account)


class FlaskTask(Task):  # type: ignore[misc]
    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        with web.app_context():
            return self.run(*args, **kwargs)


@pytest.fixture
def app() -> Iterator[Any]:
    with Celery(broker="memory://", backend="cache+memory://", task_cls=FlaskTask) as app:
        app.conf.task_always_eager = True
        yield app


def app_name(*_: object) -> str:
    return flask.current_app.name


def in_list(value: object) -> list[object]:
    return [value]


def assert_denied(task: Any, person: object) -> None:
    for call in (task, task.run, lambda person: task.delay(person).get()):
        with pytest.raises(Denied):
            call(person)


@pytest.mark.parametrize("bases", [(Sale, Analytics), *permutations([Sale, Analytics, FlaskTask])])
@pytest.mark.parametrize("options", [{}, {"bind": True, "autoretry_for": (Exception,)}])
def test_guards_and_context_apply_in_any_order(app: Any, bases: tuple[type, ...], options: dict[str, Any]) -> None:
    task = app.task(base=type("Base", bases, {}), shared=False, **options)(app_name)
    assert task.delay("in").get() == "shop"
    assert_denied(task, "out")
    assert_denied(task, "shy")


def test_overridden_run_is_checked_once(app: Any) -> None:
    class Parent(Sale):  # type: ignore[misc]
        def run(self, person: str) -> str:
            return person

    class Child(Parent):
        def __init__(self, prefix: str) -> None:
            self.prefix = prefix

        def run(self, person: str) -> str:
            return self.prefix + super().run(person)

    task = app.register_task(Child("dear "))
    stub.checks.clear()
    assert (task("in"), len(stub.checks)) == ("dear in", 1)
    assert_denied(task, "out")


def test_pydantic_task_is_guarded(app: Any) -> None:
    class Order(BaseModel):
        buyer: str

    @app.task(base=guarded(stub, "sale", lambda order: account(order["buyer"])), pydantic=True, shared=False)
    def ship(order: Order) -> str:
        return order.buyer

    assert ship.delay({"buyer": "in"}).get() == "in"
    assert_denied(ship, {"buyer": "out"})


def test_decorator_and_async_task_are_rejected(app: Any) -> None:
    async def later(_: str) -> None: ...

    with pytest.raises(TypeError, match="not a decorator"):
        Sale(app_name)
    with pytest.raises(TypeError, match="async task"):
        app.task(base=Sale, shared=False, lazy=False)(later)


@pytest.mark.parametrize("purpose", ["sale", "analytics"])
def test_permit_ends_with_either_guard(app: Any, client: Client, purpose: str) -> None:
    bases = tuple(guarded(client, name, account, interrupt=False) for name in ("sale", "analytics"))

    @app.task(base=type("Both", bases, {}), shared=False)
    def work(person: str) -> str:
        permit = current_permit()
        client.opt_out(account(person), purpose)
        return permit.wait(TIMEOUT).reason

    assert work(f"either-{purpose}") == "OPTED_OUT"


@pytest.mark.parametrize("propagate", [False, True])
def test_eager_denial_stops_only_that_person(app: Any, propagate: bool) -> None:
    app.conf.task_eager_propagates = propagate
    task = app.task(base=Sale, shared=False)(app_name)
    wrap = app.task(shared=False)(in_list)
    people = ["out", "in"]
    assert task.map(people).delay().get() == [None, "shop"]
    assert task.chunks(zip(people), 2).apply_async().get() == [[None, "shop"]]
    assert chord([task.s(person) | wrap.s() for person in people], wrap.s()).delay().get() == [[None, ["shop"]]]
    assert wrap.map(people).delay().get() == [["out"], ["in"]]


def test_map_continues_in_place_if_requeue_fails(app: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    person = Mock(side_effect=[account(1), Error("NO_QUORUM", "outage", "UNAVAILABLE"), account(2)])
    task = app.task(base=guarded(stub, "sale", person, retry_after=0), shared=False)(in_list)
    mapper = app.tasks["celery.map"]
    monkeypatch.setattr(mapper, "apply_async", Mock(side_effect=OSError))
    mapper.push_request(called_directly=False)
    assert mapper.run(task.s(), [1, 2]) == [[1], [2]]


def test_map_reports_invalid_identifier_after_other_items(app: Any) -> None:
    done: list[str] = []

    @app.task(base=Sale, shared=False)
    def task(person: str) -> None:
        done.append(person)

    with pytest.raises(Error, match=r": 2 \(IDENTIFIER_INVALID\)"):
        task.map(["ada", "", "bob"]).delay().get()
    assert done == ["ada", "bob"]
