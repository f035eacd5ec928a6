"""A cluster of real nodes, accessed through the REST API."""

import json
import os
import signal
from contextlib import contextmanager

from support import fetch, kill, rfc3339, run, spawn, wait_until

PURPOSE = "marketing.email"


class Cluster:
    def __init__(self):
        self.processes, self.addresses = [], []

    @classmethod
    @contextmanager
    def running(cls, directory, size):
        cluster = cls()
        try:
            peers = [cluster._start_node(directory / f"node{index}") for index in range(size)]
            for command in [["init"], *(["add", peer] for peer in peers[1:])]:
                result = run("cluster", *command, "--endpoint", f"http://{cluster.addresses[0]}")
                assert result.returncode == 0, result.stderr
            cluster._wait_for_quorum()
            yield cluster
        finally:
            for process in cluster.processes:
                kill(process)

    def _start_node(self, data):
        ready = data.with_suffix(".json")
        args = ["serve", "--join", "--end-with-parent", "--data", data, "--ready-file", ready]
        args += ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]
        self.processes.append(spawn(data.with_suffix(".log"), *args, REFRAIN_TOKEN_KEY="5b" * 32))
        wait_until(lambda: ready.exists() and "}" in ready.read_text(), "the node listens")
        addresses = json.loads(ready.read_text())
        self.addresses.append(addresses["client"])
        return addresses["peer"]

    def _wait_for_quorum(self):
        self.reason("nobody@example.com")

    @contextmanager
    def without_quorum(self, survivor):
        paused = [process for index, process in enumerate(self.processes) if index != survivor]
        for process in paused:
            process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        try:
            yield
        finally:
            for process in paused:
                process.send_signal(signal.SIGCONT)
        self._wait_for_quorum()

    def _call(self, method, path, person, **fields):
        identifiers = [{"type": "email" if "@" in person else "phone", "value": person}]
        body = json.dumps({"identifiers": identifiers, **fields})

        def attempt():
            headers = {"content-type": "application/json"}
            status, text = fetch(self.addresses[0], method, f"/v1/default/{path}", body, headers)
            assert status == 200 or status >= 500, text
            return status == 200 and text

        return json.loads(wait_until(attempt, "the cluster responds"))

    def reason(self, person, purpose=PURPOSE):
        return self._call("POST", "check", person, purpose=purpose)["reason"]

    def is_out(self, person, purpose=PURPOSE):
        return self.reason(person, purpose) == "opted_out"

    def opt_out(self, *people, purpose=PURPOSE):
        for person in people:
            self._call("PATCH", "preferences", person, preferences={purpose: "out"})

    def opt_in(self, person, at=None):
        time = {"expressed_at": rfc3339(at)} if at else {}
        self._call("PATCH", "preferences", person, preferences={PURPOSE: "in"}, evidence={"statement": "form"}, **time)

    def lists(self, person):
        """Returns the names of the opt-out lists that contain the person."""
        preferences = self._call("POST", "preferences:query", person)["preferences"]
        return {preference["list"] for preference in preferences if preference.get("list")}

    def metrics(self):
        return "".join(fetch(address, "GET", "/metrics")[1] for address in self.addresses)
