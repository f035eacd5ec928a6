import os
import shutil
import sys
import tempfile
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
from kombu.exceptions import OperationalError
from stand_in import StandIn, allow, answering, unavailable
from support import PATIENCE, Node, running, until

from refrain import Client, account
from refrain._background import run
from refrain.celery import guarded
from refrain.v1.decision_pb2 import CheckResponse
from refrain.v1.types_pb2 import DECISION_DENY, REASON_UNCONFIRMED


class Jobs:
    """Redis, and a worker that runs one task at a time."""

    def __init__(self, stack: ExitStack, node: Node, *flags: str) -> None:
        if shutil.which("redis-server") is None:
            required = "redis" in map(str.strip, os.environ.get("TEST_REQUIRE", "").split(","))
            (pytest.fail if required else pytest.skip)("redis-server is not installed")
        self._stack = stack
        # The path of a Unix socket must be short.
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.stand_in = StandIn()
        run(self.stand_in.start())
        stack.callback(lambda: run(self.stand_in.stop()))
        self.start_redis()
        self.app = Celery(broker=f"redis+socket://{self.folder}/redis", backend=f"file://{self.folder}")
        words = ["-m", "celery", "-A", "jobs", "worker", "-c", "1", "--without-mingle", "--without-gossip"]
        stack.enter_context(
            running(
                sys.executable,
                *words,
                *flags,
                PYTHONPATH=str(Path(__file__).parent),
                JOBS_FOLDER=str(self.folder),
                JOBS_NODE=node.address,
                JOBS_STAND_IN=self.stand_in.address,
            )
        )

    def start_redis(self) -> None:
        path = self.folder / "redis"
        path.unlink(missing_ok=True)
        flags = ["--port", "0", "--unixsocket", str(path), "--dir", str(self.folder)]
        self.redis = self._stack.enter_context(
            running("redis-server", *flags, "--appendonly", "yes", "--appendfsync", "always")
        )
        until(path.exists)

    def send(self, task: str, who: object, **options: Any) -> Any:
        return self.app.send_task(task, [who], **options)

    def let_finish(self, who: str) -> None:
        (self.folder / f"{who}.go").touch()

    def reaches(self, who: object, what: str, times: int = 1) -> list[str]:
        file = self.folder / f"{who}.log"
        until(lambda: file.exists() and file.read_text().count(what) >= times)
        return file.read_text().split()


@pytest.fixture(scope="module")
def jobs(node: Node) -> Iterator[Jobs]:
    with ExitStack() as stack:
        yield Jobs(stack, node)


@pytest.fixture(scope="module", params=["prefork", "threads"])
def prefetching(node: Node, request: pytest.FixtureRequest) -> Iterator[Jobs]:
    with ExitStack() as stack:
        yield Jobs(stack, node, "--prefetch-multiplier", "4", "--pool", request.param)


def test_opt_outs_stop_a_running_task_and_drop_a_waiting_one(jobs: Jobs, client: Client) -> None:
    results = [jobs.send("plain", who) for who in ("runs", "waits", "stays")]
    jobs.let_finish("stays")
    jobs.reaches("runs", "began")
    client.opt_out(account("waits"), "sale")
    client.opt_out(account("runs"), "sale")
    assert jobs.reaches("runs", "IGNORED") == ["began", "IGNORED"]
    assert jobs.reaches("waits", "IGNORED") == ["IGNORED"]
    jobs.reaches("stays", "SUCCESS")
    assert [it.state for it in results] == ["REVOKED", "REVOKED", "SUCCESS"]


def test_a_task_is_revoked_long_before_its_time(jobs: Jobs, client: Client) -> None:
    jobs.app.send_task("plain", ["too", "many"], countdown=3000)
    other, hers = (jobs.send("plain", who, countdown=3000) for who in ("patient", "scheduled"))
    client.opt_out(account("scheduled"), "sale")
    until(lambda: hers.state == "REVOKED")
    assert other.state == "PENDING"


def test_a_prefetched_task_is_revoked_for_good_and_no_other(prefetching: Jobs, client: Client) -> None:
    jobs, who = prefetching, uuid4().hex
    _, hers, other = (jobs.send("plain", it) for it in ("busy", who, "other"))
    client.opt_out(account(who), "sale")
    until(lambda: hers.state == "REVOKED")
    client.opt_in(account(who), "sale", evidence="a form")
    for it in (who, "other", "busy"):
        jobs.let_finish(it)
    assert jobs.reaches(who, "IGNORED") == ["IGNORED"]
    until(lambda: other.state == "SUCCESS")
    jobs.send("plain", who, task_id=hers.id)
    jobs.reaches(who, "SUCCESS")


@pytest.mark.parametrize(
    "answer",
    [unavailable, answering(CheckResponse(decision=DECISION_DENY, reason=REASON_UNCONFIRMED))],
    ids=["no answer", "unconfirmed"],
)
def test_only_an_opt_out_revokes_a_waiting_task(prefetching: Jobs, answer: Callable[[object], object]) -> None:
    jobs, busy, who = prefetching, uuid4().hex, uuid4().hex
    jobs.send("plain", busy)
    jobs.reaches(busy, "began")
    jobs.stand_in.answer = answer
    first = jobs.send("hasty", who)
    until(lambda: who in str(jobs.stand_in.requests[-1:]))
    # A question about a later task shows that the round before is over.
    jobs.send("hasty", later := uuid4().hex)
    until(lambda: later in str(jobs.stand_in.requests[-1:]))
    assert first.state == "PENDING"
    jobs.stand_in.answer = allow
    for it in (who, later, busy):
        jobs.let_finish(it)
    for it in (who, later):
        jobs.reaches(it, "SUCCESS")


def test_a_task_may_name_an_address_twice(jobs: Jobs) -> None:
    jobs.let_finish("twice")
    jobs.send("twice", "twice")
    assert jobs.reaches("twice", "SUCCESS") == ["began", "done", "SUCCESS"]


def test_a_task_may_choose_where_it_stops(jobs: Jobs, client: Client) -> None:
    jobs.send("careful", "tidy")
    jobs.reaches("tidy", "began")
    client.opt_out(account("tidy"), "sale")
    assert jobs.reaches("tidy", "IGNORED") == ["began", "tidied", "IGNORED"]


def test_a_task_that_names_nobody_fails_without_running(jobs: Jobs) -> None:
    jobs.send("plain", None)
    assert jobs.reaches(None, "FAILURE") == ["FAILURE"]


def test_without_answers_a_task_stops_and_is_retried_past_max_retries(jobs: Jobs) -> None:
    jobs.send("hasty", "outage")
    jobs.reaches("outage", "began")
    jobs.stand_in.answer = unavailable
    until(lambda: jobs.reaches("outage", "RETRY")[-2:] == ["RETRY", "RETRY"])
    jobs.stand_in.answer = lambda _: GRPCError(Status.UNAUTHENTICATED)
    retries = jobs.reaches("outage", "RETRY").count("RETRY")
    assert "done" not in jobs.reaches("outage", "RETRY", retries + 2)
    jobs.let_finish("outage")
    jobs.stand_in.answer = allow
    jobs.reaches("outage", "SUCCESS")


def test_a_task_that_cannot_be_queued_again_is_handed_back(dead: str) -> None:
    app = Celery(broker=f"redis://{dead}", broker_transport_options={"max_retries": 0}, task_publish_retry=False)
    base = guarded(Client(dead, deadline=0.1), "sale", account)

    def never(who: str) -> None:
        pytest.fail("it ran")

    task = app.task(base=base, shared=False)(never)
    task.push_request(called_directly=False, args=["ada"], kwargs={})
    with pytest.raises(Reject) as raised:
        task("ada")
    assert raised.value.requeue


def test_a_killed_redis_loses_no_task_and_lets_none_through(jobs: Jobs, client: Client) -> None:
    jobs.send("plain", "during")
    jobs.reaches("during", "began")
    for who in ("leaves", "remains"):
        jobs.let_finish(who)
        jobs.send("plain", who)
    jobs.redis.kill()
    jobs.redis.wait(PATIENCE)
    client.opt_out(account("leaves"), "sale")
    client.opt_out(account("during"), "sale")
    assert "done" not in jobs.reaches("during", "IGNORED")
    jobs.start_redis()
    jobs.reaches("remains", "SUCCESS")
    assert "began" not in jobs.reaches("leaves", "IGNORED")


@contextmanager
def full_disk(server: Any, folder: Path) -> Iterator[None]:
    """A save fails, after which Redis refuses all writes."""
    (folder / "dump.rdb").mkdir()
    server.bgsave()
    until(lambda: server.info()["rdb_last_bgsave_status"] == "err")
    yield
    (folder / "dump.rdb").rmdir()
    server.config_set("stop-writes-on-bgsave-error", "no")


def test_a_full_redis_loses_no_task_and_lets_none_through(node: Node, client: Client) -> None:
    leaves = uuid4().hex
    with ExitStack() as stack:
        jobs = Jobs(stack, node)
        server: Any = stack.enter_context(redis.Redis(unix_socket_path=str(jobs.folder / "redis")))
        jobs.send("steady", "stopped")
        jobs.reaches("stopped", "began")
        for who in (leaves, "remains"):
            jobs.let_finish(who)
            jobs.send("plain", who)
        with full_disk(server, jobs.folder):
            with pytest.raises((OperationalError, redis.ResponseError)):
                jobs.send("plain", "refused", retry=False)
            client.opt_out(account(leaves), "sale")
            # The running task stops, and can be neither queued again nor handed back.
            jobs.stand_in.answer = lambda _: GRPCError(Status.UNAUTHENTICATED)
            assert "done" not in jobs.reaches("stopped", "REJECTED")
        jobs.stand_in.answer = allow
        jobs.let_finish("stopped")
        # As if the visibility timeout had passed for what the worker had fetched.
        for tag in server.zrange("unacked_index", 0, -1):
            server.zadd("unacked_index", {tag: 0}, xx=True)
        jobs.reaches("stopped", "SUCCESS")
        jobs.reaches("remains", "SUCCESS")
        assert "began" not in jobs.reaches(leaves, "IGNORED")
