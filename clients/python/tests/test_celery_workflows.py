"""Groups, chords, chains, maps and restarts in the workers of real applications."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from celery import chord, chunks, group, xmap
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from harness import ENVIRONMENT, wait_until
from support import TIMEOUT
from workers import Jobs, rabbitmq

from refrain import Error
from refrain.v1.decision_pb2 import BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckResponse
from refrain.v1.types_pb2 import DECISION_ALLOW, DECISION_DENY, REASON_OPTED_OUT

SETUPS = [
    "flask-prefork-redis-redis",
    "django-prefork-rabbitmq-file",
    "django-threads-redis-redis",
    "flask-solo-redis-file",
    "flask-prefork-rabbitmq-disabled",
    "django-prefork-redis-disabled",
]


def on(*words: str, results: bool = True, slow: bool = False) -> pytest.MarkDecorator:
    """Runs a test in the setups whose framework, pool, broker or backend match. The default tier uses the first."""

    def marks(setup: str) -> Iterator[pytest.MarkDecorator]:
        applies = all(word in setup for word in words) and not (results and "disabled" in setup)
        if slow or not applies or setup != SETUPS[0]:
            yield pytest.mark.slow
        if not applies:
            yield pytest.mark.skip("not applicable")

    # Tests share a worker only if their setups have the same positions.
    return pytest.mark.parametrize("shop", [pytest.param(one, marks=list(marks(one))) for one in SETUPS], indirect=True)


def deciding(fails: Callable[[str], bool] = lambda _: False) -> Callable[[Any], object]:
    """Denies the accounts whose names start with `out`."""

    def respond(request: Any) -> object:
        batch = isinstance(request, BatchCheckRequest)
        names = [item.identifiers[0].value for item in (request.items if batch else [request])]
        if any(map(fails, names)):
            return GRPCError(Status.UNAUTHENTICATED)
        deny = CheckResponse(decision=DECISION_DENY, reason=REASON_OPTED_OUT)
        answers = [deny if name.startswith("out") else CheckResponse(decision=DECISION_ALLOW) for name in names]
        return BatchCheckResponse(results=[BatchCheckItem(ok=answer) for answer in answers]) if batch else answers[0]

    return respond


class Shop(Jobs):
    def task(self, *args: object, **options: object) -> Any:
        return self.app.signature("send", args, **options)

    def echo(self) -> Any:
        return self.app.signature("echo")

    def steps(self, name: object) -> list[str]:
        file = self.directory / f"{name}.log"
        return file.read_text().split() if file.exists() else []

    def drain(self) -> None:
        self.wait_for_step(self.echo().delay("drained").id, "SUCCESS")


@pytest.fixture(scope="module")
def shop(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    framework, pool, broker, backend = request.param.split("-")
    with ExitStack() as stack:
        url = stack.enter_context(rabbitmq(tmp_path_factory.mktemp("rabbitmq"))) if broker == "rabbitmq" else ""
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(ENVIRONMENT, "DJANGO_SETTINGS_MODULE", "shop_jobs" if framework == "django" else "")
            shop = Shop(stack, "--pool", pool, module="shop_jobs", broker=url, backend=backend)
        shop.stand_in.respond = deciding()
        yield shop


def get(signature: Any) -> Any:
    return signature.apply_async().get(timeout=TIMEOUT, interval=0.02)


@on()
def test_denied_member_does_not_fail_group_chord_or_map(shop: Shop) -> None:
    people, expected = ["ada", "alias", "bob"], ["ada", None, "bob"]
    assert get(group([shop.task(name) for name in people])) == expected
    assert get(chord([shop.task(name) for name in people], shop.echo())) == expected
    assert get(xmap(shop.task(), people, app=shop.app)) == expected
    assert get(chunks(shop.task(), zip(people), 3, app=shop.app)) == [expected]
    assert not shop.steps("alias")


@on()
def test_denial_stops_chain_inside_group(shop: Shop) -> None:
    def chains(*rest: Callable[[], Any]) -> list[Any]:
        members = [shop.task(name, link=shop.echo()) for name in ("out", "eve")]
        for step in rest:
            members = [member | step() for member in members]
        return members

    def pair() -> Any:
        return group(shop.echo(), shop.echo())

    assert get(group(chains(shop.echo))) == [None, "eve"]
    assert get(chord(chains(shop.echo, shop.echo), shop.echo())) == [None, "eve"]
    assert get(chord(chains(pair, shop.echo), shop.echo())) == [None, ["eve", "eve"]]
    assert get(chord(chains(pair, shop.echo, shop.echo), shop.echo())) == [None, ["eve", "eve"]]
    assert get(chord(chains(pair), shop.echo())) in ([None, None, "eve", "eve"], [[None, None], ["eve", "eve"]])
    shop.drain()
    assert not shop.steps(None) + shop.steps([None, None])


@on()
def test_denial_revokes_chain_and_chord_callback(shop: Shop) -> None:
    chained = (shop.task("out", link=shop.echo()) | shop.echo()).delay()
    callback = chord([shop.task("ada"), shop.task("bob")], shop.task("out", immutable=True)).delay()
    wait_until(lambda: chained.ready() and callback.ready())
    assert chained.state == chained.parent.state == callback.state == "REVOKED"
    shop.drain()
    assert not shop.steps(None)


@on("django")
def test_member_revoked_while_waiting_does_not_fail_chord(shop: Shop) -> None:
    members = [shop.task("out", countdown=4), shop.task("out", countdown=4) | shop.echo(), shop.task("ada")]
    joined = chord(members, shop.echo()).delay()
    alone = shop.task("alias", countdown=3000).delay()
    wait_until(lambda: alone.state == "REVOKED")
    assert joined.get(timeout=TIMEOUT) == [None, None, "ada"]


@on("django", results=False)
def test_delay_on_commit_follows_transaction(shop: Shop) -> None:
    for name, commit in (("undone", False), ("alias", True), ("buyer", True)):
        shop.app.send_task("order", [name, commit])
    shop.wait_for_step("buyer", "sent")
    assert not shop.steps("undone") + shop.steps("alias")


@on()
def test_map_resumes_after_outage(shop: Shop) -> None:
    shop.stand_in.respond = deciding(lambda name: name == "middle")
    passing = xmap(shop.task(), ["first", "out", "middle", "last"], app=shop.app, task_id="resumed")
    joined = chord([passing, shop.task("ada")], shop.echo()).delay()
    failing = xmap(shop.task(), ["deleted", "middle", "final"], app=shop.app).delay()
    for task_id in ("resumed", failing.id):
        shop.wait_for_step(task_id, "RETRY", 3)
    shop.stand_in.respond = deciding()
    assert joined.get(timeout=TIMEOUT) == [["first", None, "middle", "last"], "ada"]
    with pytest.raises(Error, match=r": 1 \(LookupError\)"):
        failing.get(timeout=TIMEOUT)
    assert [len(shop.steps(name)) for name in ("first", "middle", "last", "final")] == [1, 2, 1, 1]


@on(results=False)
def test_waiting_for_cluster_uses_no_retries(shop: Shop) -> None:
    shop.stand_in.respond = deciding(lambda name: name == "patient")
    task_id = shop.task("patient").delay().id
    shop.wait_for_step(task_id, "RETRY", 3)
    shop.stand_in.respond = deciding()
    shop.wait_for_step(task_id, "SUCCESS")
    assert shop.steps("patient") == ["sent"]


@on(results=False, slow=True)
@pytest.mark.parametrize("name", ["endless", "endless-item"])
def test_lost_permit_counts_as_retry(shop: Shop, name: str) -> None:
    shop.stand_in.respond = deciding(lambda one: one == name and len(shop.steps(name)) > len(shop.steps(f"id-{name}")))
    signature = shop.task(name) if name == "endless" else xmap(shop.task(), [name, "next"], app=shop.app)
    signature.apply_async(task_id=f"id-{name}")
    assert shop.wait_for_step(f"id-{name}", "FAILURE") == ["RETRY", "FAILURE"]
    assert shop.steps(name) == ["sent", "sent"]
    assert name == "endless" or shop.steps("next") == ["sent"]


@on("prefork", results=False, slow=True)
def test_lost_process_counts_as_retry(shop: Shop) -> None:
    shop.wait_for_step(shop.task("killed").delay().id, "FAILURE")
    assert shop.steps("killed") == ["sent", "sent"]
