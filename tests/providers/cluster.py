"""A cluster of real nodes, accessed through the REST API."""

import json
import os
import signal
from contextlib import contextmanager

import harness
from support import fetch, rfc3339, wait_until

PURPOSE = "marketing.email"


class Cluster(harness.Cluster):
    def __init__(self, nodes):
        super().__init__(nodes)
        self._wait_for_quorum()

    def _wait_for_quorum(self):
        self.reason("nobody@example.com")

    @contextmanager
    def without_quorum(self, survivor):
        paused = [node.process for index, node in enumerate(self.nodes) if index != survivor]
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
        values = [person] if isinstance(person, str) else person
        identifiers = [{"type": "email" if "@" in value else "phone", "value": value} for value in values]
        body = json.dumps({"identifiers": identifiers, **fields})

        def attempt():
            headers = {"content-type": "application/json"}
            status, text = fetch(f"http://{self.addresses[0]}/v1/default/{path}", method, body, headers)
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

    def opt_in(self, person, at=None, purpose=PURPOSE):
        time = {"expressed_at": rfc3339(at)} if at else {}
        self._call("PATCH", "preferences", person, preferences={purpose: "in"}, evidence={"statement": "form"}, **time)

    def link(self, *addresses):
        """Links addresses by writing an unrelated preference for all of them."""
        self.opt_out(addresses, purpose="ai_training")

    def lists(self, person):
        """Returns the names of the opt-out lists that contain the person."""
        preferences = self._call("POST", "preferences:query", person)["preferences"]
        return {preference["list"] for preference in preferences if preference.get("list")}

    def metrics(self):
        return "".join(fetch(f"http://{address}/metrics")[1] for address in self.addresses)
