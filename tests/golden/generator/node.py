"""A node of the release in `REFRAIN_BIN`. Uses only flags that every release has."""

import json
from pathlib import Path
from typing import Any, Self

from harness import binary, fetch, kill, probe, run, spawn, wait_until

Json = dict[str, Any]


class Node:
    """Stores its data in `home/name`, and keeps its addresses when it restarts."""

    def __init__(self, home: Path, name: str, *flags: object) -> None:
        self.home, self.data = home, home / name
        self.address = self.peer = "127.0.0.1:0"
        self.start(*flags)

    def start(self, *flags: object) -> None:
        ready = self.data.with_suffix(".ready")
        ready.unlink(missing_ok=True)
        args = ["serve", "--data", self.data, "--token-key-file", "token.key", "--ready-file", ready]
        args += ["--listen", self.address, "--peer-listen", self.peer, "--log", "error", *flags]
        self.process = spawn(binary(), *args, cwd=self.home)
        wait_until(lambda: (ready.exists() and "}" in ready.read_text()) or self.process.poll() is not None)
        started = json.loads(ready.read_text())
        self.address, self.peer = started["client"], started["peer"]

    def until_ready(self) -> None:
        url = f"http://{self.address}/admin/v1/purposes"
        wait_until(lambda: probe(url, headers={"authorization": "Bearer ada"})[0] == 200, "the node is ready")

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait() == 0

    def kill(self) -> None:
        kill(self.process)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def environment(self) -> dict[str, str]:
        return {"REFRAIN_ENDPOINT": f"http://{self.address}", "REFRAIN_TOKEN": "ada"}

    def run(self, line: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        return run(binary(), *line.split(), cwd=self.home, **self.environment())

    def send(self, route: str, body: Json | None = None, by: str = "ada", key: str = "") -> tuple[int, str]:
        """Sends a request to a route such as `GET /checkpoint`, with an optional idempotency key."""
        method, path = route.split()
        headers = {"authorization": f"Bearer {by}", "content-type": "application/json", "sec-gpc": "1"}
        if key:
            headers["idempotency-key"] = key
        return fetch(f"http://{self.address}{path}", method, body and json.dumps(body), headers)

    def call(self, route: str, body: Json | None = None, by: str = "ada", key: str = "") -> Json:
        """Like `send`, for a request that must succeed."""
        status, text = self.send(route, body, by, key)
        assert status == 200, f"{route} {body}: {status} {text}"
        return dict(json.loads(text))

    def status(self) -> Json:
        """Returns the cluster's status, merged with that of its first member."""
        status = json.loads(self.run("cluster status --output json"))
        return dict(status["members"][0] | status)


def email(name: str) -> list[Json]:
    return [{"type": "email", "value": f"{name}@example.com"}]


def identifiers(**values: str) -> list[Json]:
    return [{"type": kind, "value": value} for kind, value in values.items()]
