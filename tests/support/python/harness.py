"""Processes, nodes, polling and HTTP requests for the pytest suites.

The suites run in different virtual environments, so this module uses only the standard library.
"""

import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any, Literal, Self, TypeVar
from urllib.parse import urlsplit

T = TypeVar("T")
Runtime = Literal["automatic", "current-thread", "multi-thread"]
ROOT = Path(__file__).resolve().parents[3]
TIMEOUT = 120
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("REFRAIN_", "CELERY_"))}


def binary() -> Path:
    return Path(os.environ["REFRAIN_BIN"]).resolve()


def wait_until(condition: Callable[[], T], description: object = "the condition holds", timeout: float = TIMEOUT) -> T:
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.02)
    return value


def code_blocks(markdown: str, language: str = r"\w+") -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", markdown, re.DOTALL)


def attempt(*args: object, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a command. Uppercase options are environment variables; the rest are `subprocess`'s."""
    return subprocess.run(list(map(str, args)), capture_output=True, text=True, **_options(options, timeout=600))


def run(*args: object, **options: Any) -> str:
    """Runs a command that must succeed, and returns its output."""
    result = attempt(*args, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def spawn(*args: object, log: Path | None = None, **options: Any) -> subprocess.Popen[Any]:
    """Starts a process with options like those of `attempt`, and appends its output to `log`."""
    with log.open("a") if log else nullcontext() as file:
        options = _options(options, stdin=subprocess.PIPE, stdout=file, stderr=file)
        return subprocess.Popen(list(map(str, args)), **options)


def _options(options: dict[str, Any], **defaults: Any) -> dict[str, Any]:
    variables = {name: options.pop(name) for name in list(options) if name.isupper()}
    return defaults | options | {"env": options.get("env", ENVIRONMENT) | variables}


def kill(process: subprocess.Popen[Any]) -> None:
    """Kills a process, and its group if it leads one. Closes its pipes and waits for it."""
    with process:
        if process.returncode is None:
            send = os.killpg if os.getpgid(process.pid) == process.pid else os.kill
            send(process.pid, signal.SIGKILL)


@contextmanager
def running(*args: object, **options: Any) -> Iterator[subprocess.Popen[Any]]:
    process = spawn(*args, **options)
    try:
        yield process
    finally:
        kill(process)


def free_port() -> int:
    """Returns a port for a program that cannot listen on port 0."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


@contextmanager
def closed_address() -> Iterator[str]:
    """Yields an address that rejects connections, and keeps other processes from binding it."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


def fetch(
    url: str, method: str = "GET", body: Any = None, headers: dict[str, str] | None = None, timeout: float = TIMEOUT
) -> tuple[int, str]:
    """Returns the response's status and body. Does not verify the server's certificate."""
    scheme, address, *_ = urlsplit(url)
    connection = HTTPConnection(address, timeout=timeout)
    if scheme == "https":
        connection = HTTPSConnection(address, timeout=timeout, context=ssl._create_unverified_context())
    with closing(connection):
        connection.connect()
        # A server may respond and close the connection before it has read an oversized body.
        with suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, url.removeprefix(f"{scheme}://{address}"), body, headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def probe(url: str, *args: Any, **options: Any) -> tuple[int, str]:
    """Like `fetch`, but returns the status 0 if the connection fails."""
    try:
        return fetch(url, *args, **options)
    except OSError:
        return 0, ""


def _runtime_prefix(runtime: Runtime) -> list[str]:
    """Returns a command prefix that selects a node's Tokio runtime."""
    if runtime == "automatic":
        return []
    if runtime == "multi-thread":
        return ["env", "TOKIO_WORKER_THREADS=3"]
    prefix = ["env", "-u", "TOKIO_WORKER_THREADS"]
    # No setting selects the current-thread runtime, so restrict the node to two cores.
    if shutil.which("taskset"):
        prefix += ["taskset", "-c", ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))]
    return prefix


class Node:
    """A `refrain serve` process that keeps its addresses when it restarts."""

    def __init__(self, directory: Path, *flags: object, runtime: Runtime = "automatic") -> None:
        directory.mkdir(exist_ok=True)
        self.directory, self.flags, self.runtime = directory, flags, runtime
        self.address = self.peer = "127.0.0.1:0"
        self.start()

    def start(self) -> None:
        ready = self.directory / "ready.json"
        ready.unlink(missing_ok=True)
        args = ["serve", "--end-with-parent", "--log", "error", "--data", self.directory / "data", *self.flags]
        args += ["--ready-file", ready, "--listen", self.address, "--peer-listen", self.peer]
        prefix = _runtime_prefix(self.runtime)
        self.process = spawn(*prefix, binary(), *args, REFRAIN_TOKEN_KEY="5b" * 32)
        wait_until(lambda: (ready.exists() and "}" in ready.read_text()) or self.process.poll() is not None)
        started = json.loads(ready.read_text())
        self.address, self.peer, self.id = started["client"], started["peer"], started["node_id"]

    def kill(self) -> None:
        kill(self.process)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class Cluster:
    def __init__(self, nodes: list[Node]) -> None:
        self.nodes, self.addresses = nodes, [node.address for node in nodes]

    @classmethod
    @contextmanager
    def running(cls, directory: Path, size: int = 3) -> Iterator[Self]:
        """Starts nodes with alternating runtimes. The directory's name determines the first one.

        A single node, which the benchmarks use, chooses its own runtime.
        """
        runtimes: list[Runtime] = ["multi-thread", "current-thread"] if size > 1 else ["automatic"]
        offset = sum(directory.name.encode())
        with ExitStack() as stack:
            nodes = []
            for index in range(size):
                runtime = runtimes[(offset + index) % len(runtimes)]
                node = Node(directory / f"node{index}", "--join", runtime=runtime)
                nodes.append(stack.enter_context(node))
            peers = [f"--with={node.peer}" for node in nodes[1:]]
            run(binary(), "cluster", "init", "--endpoint", nodes[0].address, "--timeout", f"{TIMEOUT}s", *peers)
            yield cls(nodes)
