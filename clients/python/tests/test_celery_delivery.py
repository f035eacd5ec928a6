"""Single deliveries of a message to Celery's tracer, without a worker."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from celery import Celery, Task
from celery.app.trace import build_tracer

from refrain import Client, Denied, Error, account
from refrain._celery import waiting
from refrain.celery import guarded
from refrain.testing import StubClient

OUTAGE = Error("NO_QUORUM", "outage", "UNAVAILABLE")


class Retrying(Task):  # type: ignore[misc]
    def __call__(self, *args: Any) -> Any:
        try:
            return super().__call__(*args)
        except Exception as error:
            raise self.retry() from error


class Suppressing(Task):  # type: ignore[misc]
    def __call__(self, *args: Any) -> Any:
        for _ in range(2):
            with suppress(Exception):
                return self.run(*args)
        return None


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Any]:
    with Celery(broker="memory://", backend=f"file://{tmp_path}") as app:
        app.send_task = Mock()
        yield app


def new_task(app: Any, person: Any, body: Mock, *bases: type) -> Any:
    def work(_: object) -> Any:
        return body()

    base = type("Base", (*bases, guarded(StubClient().allow("sale"), "sale", person)), {})
    return app.task(base=base, shared=False, lazy=False, max_retries=1)(work)


def deliver(task: Any, /, *args: object, **kwargs: object) -> str:
    request = {"id": "id", "delivery_info": {"redelivered": True}}
    try:
        info = build_tracer(task.name, task, app=task.app)("id", args, kwargs, request).info
    except SystemExit:
        return "KILLED"
    return str(info.state) if info else "SUCCESS"


@pytest.mark.parametrize("base", [Retrying, Suppressing])
@pytest.mark.parametrize(
    ("error", "broker_error", "state", "sent"),
    [(Denied("OPTED_OUT"), None, "IGNORED", 0), (OUTAGE, None, "RETRY", 1), (OUTAGE, OSError, "REJECTED", 1)],
)
def test_class_cannot_override_guard(
    app: Any, base: type, error: Any, broker_error: Any, state: str, sent: int
) -> None:
    app.send_task.side_effect = broker_error
    assert deliver(new_task(app, Mock(side_effect=error), Mock(), base), "ada") == state
    assert app.send_task.call_count == sent


@pytest.mark.parametrize(("base", "state"), [(Retrying, "RETRY"), (Suppressing, "SUCCESS")])
def test_class_handles_errors_of_function(app: Any, base: type, state: str) -> None:
    assert deliver(new_task(app, account, Mock(side_effect=OSError), base), "ada") == state


@pytest.mark.parametrize("base", [Retrying, Suppressing])
@pytest.mark.parametrize(("error", "state"), [(Denied("OPTED_OUT"), "SUCCESS"), (OUTAGE, "RETRY")])
def test_class_cannot_override_guard_in_map(app: Any, base: type, error: Exception, state: str) -> None:
    task = new_task(app, Mock(side_effect=error), Mock(), base)
    assert deliver(app.tasks["celery.map"], task=task.s(), it=["ada"]) == state


def test_lost_worker_counts_only_after_function_began(app: Any, tmp_path: Path) -> None:
    body = Mock(side_effect=SystemExit)
    task = new_task(app, Mock(side_effect=[SystemExit] * 3 + [account(1)] * 3), body)
    assert [deliver(task, "ada") for _ in range(6)] == ["KILLED"] * 5 + ["FAILURE"]
    assert body.call_count == 2
    assert [file.name for file in tmp_path.iterdir()] == ["celery-task-meta-id"]


def test_redelivered_task_runs_if_backend_fails(app: Any) -> None:
    task = new_task(app, account, Mock(return_value=None))
    task.backend.get_task_meta = task.backend.forget = Mock(side_effect=OSError)
    assert deliver(task, "ada") == "SUCCESS"


def test_requeue_for_unknown_purpose_warns_once(app: Any, client: Client, caplog: pytest.LogCaptureFixture) -> None:
    @app.task(base=guarded(client, "sael", account), shared=False, lazy=False)  # type: ignore[untyped-decorator]
    def task(_: str) -> None: ...

    assert [deliver(task, "ada") for _ in range(2)] == ["RETRY"] * 2
    (warning,) = (record.message for record in caplog.records if record.levelname == "WARNING")
    assert "PURPOSE_UNKNOWN" in warning


def test_waiting_task_caches_identifiers_until_expiry_or_opt_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "_revoke", revoke := Mock())
    monkeypatch.setattr(waiting, "time", clock := Mock())
    stub = StubClient().allow("sale")
    person = Mock(side_effect=[LookupError, account("old"), account("new"), account("new")])
    request = Mock(args=(), kwargs={}, request_dict={}, time_start=None, acknowledged=False)
    tasks = waiting.Waiting()
    tasks._thread = Mock()
    tasks.add(request, [guarded(stub, "sale", person).refrain_guard])

    def calls_at(now: float) -> tuple[int, int]:
        clock.monotonic.return_value = now
        tasks._round()
        return person.call_count, revoke.call_count

    assert [calls_at(now) for now in (0, 299, 300, 301)] == [(1, 0), (1, 0), (2, 0), (2, 0)]
    stub.deny("sale", account("old"))
    assert calls_at(302) == calls_at(303) == (3, 0)
    stub.deny("sale", account("new"))
    assert calls_at(304) == (4, 1)
