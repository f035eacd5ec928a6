"""Real nodes that keep their addresses when they restart."""

import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT = 60
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("REFRAIN_")}


def binary():
    return Path(os.environ["REFRAIN_BIN"]).resolve()


def wait_until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, "timed out waiting for the condition"
        time.sleep(0.02)
    return value


def run(*args, **options):
    result = subprocess.run(args, capture_output=True, text=True, timeout=600, **{"env": ENVIRONMENT, **options})
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def fetch(url, method="GET", body=None, headers=None):
    """Returns the status and the body. The status is 0 if the connection fails."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, body, headers or {}, method=method), timeout=TIMEOUT) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


class Node:
    def __init__(self, directory, *flags):
        directory.mkdir()
        self.directory, self.flags = directory, flags
        self.address = self.peer = "127.0.0.1:0"
        self.start()

    def start(self):
        ready = self.directory / "ready.json"
        ready.unlink(missing_ok=True)
        args = ["serve", "--end-with-parent", "--log", "error", "--data", self.directory / "data", *self.flags]
        args += ["--ready-file", ready, "--listen", self.address, "--peer-listen", self.peer]
        environment = ENVIRONMENT | {"REFRAIN_TOKEN_KEY": "5b" * 32}
        self.process = subprocess.Popen([binary(), *args], env=environment, stdin=subprocess.PIPE)
        wait_until(lambda: (ready.exists() and "}" in ready.read_text()) or self.process.poll() is not None)
        started = json.loads(ready.read_text())
        self.address, self.peer, self.id = started["client"], started["peer"], started["node_id"]

    def kill(self):
        if self.process.returncode is None:
            self.process.kill()
            self.process.communicate()


class Cluster:
    def __init__(self, directory):
        self.nodes = [Node(directory / str(index), "--join") for index in range(3)]
        self.cli("cluster", "init", "--with", *(node.peer for node in self.nodes[1:]))

    def cli(self, *args, statuses=(0,)):
        endpoints = ",".join(node.address for node in self.nodes if node.process.returncode is None)
        command = [binary(), *args, "--endpoint", endpoints, "--timeout", f"{TIMEOUT}s", "-o", "json"]
        result = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=2 * TIMEOUT)
        assert result.returncode in statuses, result.stderr
        return result.stdout

    def opt_out(self, address, purpose="sale"):
        return int(json.loads(self.cli("opt-out", "--email", address, "--purpose", purpose))["revision"])

    def status(self):
        return json.loads(self.cli("cluster", "status", statuses=(0, 2)))

    def leader_first(self):
        """Restarts any killed nodes, and returns all nodes once they are ready."""
        for node in self.nodes:
            if node.process.returncode is not None:
                node.start()
        wait_until(lambda: all(fetch(f"http://{node.address}/readyz")[0] == 200 for node in self.nodes))
        leader = wait_until(lambda: self.status()["leader_id"])
        return sorted(self.nodes, key=lambda node: node.id != leader)

    def close(self):
        for node in self.nodes:
            node.kill()
