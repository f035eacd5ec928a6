import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from celery import Celery
from celery.exceptions import Reject
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from stand_in import StandIn, allow, unavailable
from support import PATIENCE, Node, running, until

from refrain import Client, account
from refrain._background import run
from refrain.celery import guarded

pytestmark = pytest.mark.skipif(shutil.which("redis-server") is None, reason="redis-server is not installed")


class Jobs:
    """Redis, and a worker with one forked process."""

    def __init__(self, stack: ExitStack, node: Node) -> None:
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

    def send(self, task: str, who: object) -> Any:
        return self.app.send_task(task, [who])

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
