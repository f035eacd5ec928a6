"""Real nodes, and waiting for conditions."""

import json
import os
import secrets
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import uuid4

import refrain

PATIENCE = 90
KEY = secrets.token_hex(32)
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("REFRAIN_", "CELERY_"))}


def until(condition: Callable[[], object]) -> None:
    ends = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < ends, "the condition never held"
        time.sleep(0.02)


def somebody() -> refrain.Identifier:
    return refrain.account(uuid4())


def patient(endpoints: str | list[str], **settings: Any) -> refrain.Client:
    """A client that a slow machine doesn't disturb."""
    return refrain.Client(endpoints, **{"deadline": PATIENCE, "permit_life": 600, **settings})


def command(*words: str) -> None:
    subprocess.run([os.environ["REFRAIN_BIN"], *words], env=ENVIRONMENT, check=True, timeout=2 * PATIENCE)


@contextmanager
def running(*words: str, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
    """A process that is killed in the end, with its children."""
    with subprocess.Popen(words, env=ENVIRONMENT | variables, process_group=0, stdin=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)


@dataclass
class Node:
    process: subprocess.Popen[bytes]
    address: str
    peer: str


@contextmanager
def serve(folder: Path, *flags: str) -> Iterator[Node]:
    folder.mkdir(exist_ok=True)
    ready = folder / "ready"
    ports = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]
    files = ["--data", str(folder / "data"), "--ready-file", str(ready)]
    words = [os.environ["REFRAIN_BIN"], "serve", "--end-with-parent", "--log", "error", *ports, *files, *flags]
    with running(*words, REFRAIN_TOKEN_KEY=KEY) as process:
        until(lambda: (ready.exists() and "}" in ready.read_text()) or process.poll() is not None)
        told = json.loads(ready.read_text())
        yield Node(process, told["client"], told["peer"])
