"""A cluster of real nodes, accessed through the CLI."""

import json
from uuid import uuid4

import harness
from harness import TIMEOUT, attempt, binary, probe, wait_until


class Cluster(harness.Cluster):
    def cli(self, *args, statuses=(0,)):
        endpoints = ",".join(node.address for node in self.nodes if node.process.returncode is None)
        result = attempt(binary(), *args, "--endpoint", endpoints, "--timeout", f"{TIMEOUT}s", "-o", "json")
        assert result.returncode in statuses, result.stderr
        return json.loads(result.stdout)

    def opt_out(self, address):
        return int(self.cli("opt-out", "--email", address, "--purpose", "sale")["revision"])

    def new_namespace(self) -> str:
        name = f"n{uuid4().hex[:16]}"
        self.cli("namespace", "add", name)
        return name

    def leader_first(self):
        """Restarts any killed nodes, and returns all nodes once they are ready."""
        for node in self.nodes:
            if node.process.returncode is not None:
                node.start()
        wait_until(lambda: all(probe(f"http://{address}/readyz")[0] == 200 for address in self.addresses))
        leader = wait_until(lambda: self.cli("cluster", "status", statuses=(0, 2))["leader_id"])
        return sorted(self.nodes, key=lambda node: node.id != leader)
