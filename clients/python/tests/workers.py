"""Brokers and workers for the Celery tests."""

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from celery import Celery
from harness import ROOT, free_port, running, wait_until
from stand_in import MockNode

from refrain._background import run


class Jobs:
    """A Redis server and a worker that runs one task at a time."""

    def __init__(
        self,
        stack: ExitStack,
        *flags: str,
        node: str = "",
        module: str = "jobs",
        broker: str = "",
        backend: str = "file",
    ) -> None:
        program("redis-server", "redis")
        self._stack = stack
        # The path of a Unix socket must be short.
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.stand_in = MockNode()
        run(self.stand_in.start())
        stack.callback(lambda: run(self.stand_in.stop()))
        self.start_redis()
        broker = broker or f"redis+socket://{self.directory}/redis"
        backend = {"file": f"file://{self.directory}", "redis": f"redis+socket://{self.directory}/redis"}.get(
            backend, backend
        )
        self.app = stack.enter_context(Celery(broker=broker, backend=backend))
        args = ["-m", "celery", "-A", module, "worker", "-c", "1", "--without-mingle", "--without-gossip"]
        stack.enter_context(
            running(
                sys.executable,
                *args,
                *flags,
                process_group=0,
                PYTHONPATH=f"{Path(__file__).parent}:{ROOT}/tests/support/python",
                CELERY_BROKER_URL=broker,
                CELERY_RESULT_BACKEND=backend,
                JOBS_FOLDER=str(self.directory),
                JOBS_NODE=node,
                JOBS_STAND_IN=self.stand_in.address,
            )
        )

    def start_redis(self) -> None:
        path = self.directory / "redis"
        path.unlink(missing_ok=True)
        flags = ["--port", "0", "--unixsocket", str(path), "--dir", str(self.directory)]
        self.redis = self._stack.enter_context(
            running("redis-server", *flags, "--appendonly", "yes", "--appendfsync", "always", process_group=0)
        )
        wait_until(path.exists)

    def send(self, task: str, person: object, **options: Any) -> Any:
        return self.app.send_task(task, [person], **options)

    def let_finish(self, person: str) -> None:
        (self.directory / f"{person}.go").touch()

    def wait_for_step(self, person: object, step: str, times: int = 1) -> list[str]:
        file = self.directory / f"{person}.log"
        wait_until(lambda: file.exists() and file.read_text().count(step) >= times)
        return file.read_text().split()


@contextmanager
def rabbitmq(directory: Path) -> Iterator[str]:
    """Runs RabbitMQ on loopback, and yields its URL."""
    server = program("/usr/lib/rabbitmq/bin/rabbitmq-server", "brokers")
    port, mapper, log = free_port(), free_port(), directory / "log"
    (directory / "plugins").write_text("[].")
    (directory / "rabbit.conf").write_text(f"listeners.tcp.1 = 127.0.0.1:{port}\n")
    with (
        running("epmd", "-port", mapper, "-address", "127.0.0.1"),
        running(
            server,
            log=log,
            process_group=0,
            HOME=str(directory),
            ERL_EPMD_PORT=str(mapper),
            RABBITMQ_NODENAME="celery@localhost",
            RABBITMQ_DIST_PORT=str(free_port()),
            RABBITMQ_MNESIA_BASE=str(directory / "data"),
            RABBITMQ_LOG_BASE=str(directory),
            RABBITMQ_LOGS="-",
            RABBITMQ_ENABLED_PLUGINS_FILE=str(directory / "plugins"),
            RABBITMQ_CONFIG_FILE=str(directory / "rabbit.conf"),
            RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+S 1 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}",
        ),
    ):
        wait_until(lambda: "started TCP listener" in log.read_text())
        yield f"amqp://127.0.0.1:{port}"


def program(name: str, tool: str) -> str:
    if shutil.which(name) is None:
        required = tool in map(str.strip, os.environ.get("TEST_REQUIRE", "").split(","))
        (pytest.fail if required else pytest.skip)(f"{name} is not installed")
    return name
