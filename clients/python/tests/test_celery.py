from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
import redis
from celery import Celery
from celery.exceptions import Reject
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from harness import Node, wait_until
from kombu.exceptions import OperationalError
from stand_in import allow, responding_with, unavailable
from support import TIMEOUT
from workers import Jobs

from refrain import Client, account
from refrain.celery import guarded
from refrain.v1.decision_pb2 import CheckResponse
from refrain.v1.types_pb2 import DECISION_DENY, REASON_UNCONFIRMED


@pytest.fixture(scope="module")
def jobs(node: Node) -> Iterator[Jobs]:
    with ExitStack() as stack:
        yield Jobs(stack, node=node.address)


@pytest.fixture(scope="module", params=["prefork", "threads"])
def prefetching(node: Node, request: pytest.FixtureRequest) -> Iterator[Jobs]:
    with ExitStack() as stack:
        yield Jobs(stack, "--prefetch-multiplier", "4", "--pool", request.param, node=node.address)


def test_opt_out_revokes_running_and_waiting_tasks(jobs: Jobs, client: Client) -> None:
    results = [jobs.send("plain", person) for person in ("runs", "waits", "stays")]
    jobs.let_finish("stays")
    jobs.wait_for_step("runs", "began")
    client.opt_out(account("waits"), "sale")
    client.opt_out(account("runs"), "sale")
    assert jobs.wait_for_step("runs", "IGNORED") == ["began", "IGNORED"]
    assert jobs.wait_for_step("waits", "IGNORED") == ["IGNORED"]
    jobs.wait_for_step("stays", "SUCCESS")
    assert [result.state for result in results] == ["REVOKED", "REVOKED", "SUCCESS"]


def test_scheduled_task_is_revoked_early(jobs: Jobs, client: Client) -> None:
    jobs.app.send_task("plain", ["too", "many"], countdown=3000)
    other, target = (jobs.send("plain", person, countdown=3000) for person in ("patient", "scheduled"))
    client.opt_out(account("scheduled"), "sale")
    wait_until(lambda: target.state == "REVOKED")
    assert other.state == "PENDING"


def test_prefetched_task_stays_revoked_after_opt_in(prefetching: Jobs, client: Client) -> None:
    jobs, person = prefetching, uuid4().hex
    _, target, other = (jobs.send("plain", name) for name in ("busy", person, "other"))
    client.opt_out(account(person), "sale")
    wait_until(lambda: target.state == "REVOKED")
    client.opt_in(account(person), "sale", evidence="a form")
    for name in (person, "other", "busy"):
        jobs.let_finish(name)
    assert jobs.wait_for_step(person, "IGNORED") == ["IGNORED"]
    wait_until(lambda: other.state == "SUCCESS")
    jobs.send("plain", person, task_id=target.id)
    jobs.wait_for_step(person, "SUCCESS")


@pytest.mark.parametrize(
    "respond",
    [unavailable, responding_with(CheckResponse(decision=DECISION_DENY, reason=REASON_UNCONFIRMED))],
    ids=["unavailable", "unconfirmed"],
)
def test_only_opt_out_revokes_waiting_task(prefetching: Jobs, respond: Callable[[object], object]) -> None:
    jobs, busy, person = prefetching, uuid4().hex, uuid4().hex
    jobs.send("plain", busy)
    jobs.wait_for_step(busy, "began")
    jobs.stand_in.respond = respond
    first = jobs.send("hasty", person)
    wait_until(lambda: person in str(jobs.stand_in.requests[-1:]))
    # A check for a later task proves that the previous round has finished.
    jobs.send("hasty", later := uuid4().hex)
    wait_until(lambda: later in str(jobs.stand_in.requests[-1:]))
    assert first.state == "PENDING"
    jobs.stand_in.respond = allow
    for name in (person, later, busy):
        jobs.let_finish(name)
    for name in (person, later):
        jobs.wait_for_step(name, "SUCCESS")


def test_task_accepts_duplicate_identifiers(jobs: Jobs) -> None:
    jobs.let_finish("twice")
    jobs.send("twice", "twice")
    assert jobs.wait_for_step("twice", "SUCCESS") == ["began", "done", "SUCCESS"]


def test_task_without_interrupt_stops_cooperatively(jobs: Jobs, client: Client) -> None:
    jobs.send("careful", "tidy")
    jobs.wait_for_step("tidy", "began")
    client.opt_out(account("tidy"), "sale")
    assert jobs.wait_for_step("tidy", "IGNORED") == ["began", "tidied", "IGNORED"]


def test_task_without_identifier_fails_before_running(jobs: Jobs) -> None:
    jobs.send("plain", None)
    assert jobs.wait_for_step(None, "FAILURE") == ["FAILURE"]


def test_outage_requeues_task_beyond_max_retries(jobs: Jobs) -> None:
    jobs.send("hasty", "outage")
    jobs.wait_for_step("outage", "began")
    jobs.stand_in.respond = unavailable
    wait_until(lambda: jobs.wait_for_step("outage", "RETRY")[-2:] == ["RETRY", "RETRY"])
    jobs.stand_in.respond = lambda _: GRPCError(Status.UNAUTHENTICATED)
    retries = jobs.wait_for_step("outage", "RETRY").count("RETRY")
    assert "done" not in jobs.wait_for_step("outage", "RETRY", retries + 2)
    jobs.let_finish("outage")
    jobs.stand_in.respond = allow
    jobs.wait_for_step("outage", "SUCCESS")


def test_failed_requeue_returns_task_to_broker(dead: str) -> None:
    app = Celery(broker=f"redis://{dead}", broker_transport_options={"max_retries": 0}, task_publish_retry=False)
    base = guarded(Client(dead, deadline=0.1), "sale", account)

    def never(person: str) -> None:
        pytest.fail("the task must not run")

    task = app.task(base=base, shared=False, autoretry_for=(Exception,))(never)
    task.push_request(called_directly=False, args=["ada"], kwargs={})
    with pytest.raises(Reject) as raised:
        task("ada")
    assert raised.value.requeue


def test_redis_crash_preserves_tasks_and_opt_outs(jobs: Jobs, client: Client) -> None:
    jobs.send("plain", "during")
    jobs.wait_for_step("during", "began")
    for person in ("leaves", "remains"):
        jobs.let_finish(person)
        jobs.send("plain", person)
    jobs.redis.kill()
    jobs.redis.wait(TIMEOUT)
    client.opt_out(account("leaves"), "sale")
    client.opt_out(account("during"), "sale")
    assert "done" not in jobs.wait_for_step("during", "IGNORED")
    jobs.start_redis()
    jobs.wait_for_step("remains", "SUCCESS")
    assert "began" not in jobs.wait_for_step("leaves", "IGNORED")


@contextmanager
def full_disk(server: Any, directory: Path) -> Iterator[None]:
    """Makes a background save fail, after which Redis rejects all writes."""
    (directory / "dump.rdb").mkdir()
    server.bgsave()
    wait_until(lambda: server.info()["rdb_last_bgsave_status"] == "err")
    yield
    (directory / "dump.rdb").rmdir()
    server.config_set("stop-writes-on-bgsave-error", "no")


def test_full_redis_preserves_tasks_and_opt_outs(node: Node, client: Client) -> None:
    leaves = uuid4().hex
    with ExitStack() as stack:
        jobs = Jobs(stack, node=node.address)
        server: Any = stack.enter_context(redis.Redis(unix_socket_path=str(jobs.directory / "redis")))
        jobs.send("steady", "stopped")
        jobs.wait_for_step("stopped", "began")
        for person in (leaves, "remains"):
            jobs.let_finish(person)
            jobs.send("plain", person)
        with full_disk(server, jobs.directory):
            with pytest.raises((OperationalError, redis.ResponseError)):
                jobs.send("plain", "refused", retry=False)
            client.opt_out(account(leaves), "sale")
            # The running task stops, but it can be neither requeued nor returned to the broker.
            jobs.stand_in.respond = lambda _: GRPCError(Status.UNAUTHENTICATED)
            assert "done" not in jobs.wait_for_step("stopped", "REJECTED")
        jobs.stand_in.respond = allow
        jobs.let_finish("stopped")
        # Simulate an expired visibility timeout for the messages that the worker fetched.
        for tag in server.zrange("unacked_index", 0, -1):
            server.zadd("unacked_index", {tag: 0}, xx=True)
        jobs.wait_for_step("stopped", "SUCCESS")
        jobs.wait_for_step("remains", "SUCCESS")
        assert "began" not in jobs.wait_for_step(leaves, "IGNORED")
