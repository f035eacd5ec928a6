"""Runs each case in cases.toml with each client."""

import base64
import json
import re
import select
import subprocess
import time
import tomllib
from contextlib import ExitStack, closing
from pathlib import Path
from uuid import uuid4

import pytest
from harness import closed_address, fetch, running
from proxy import Proxy

CALL_TIMEOUT = 60
SITE_LINK_FORMAT = 4
WARNING = re.compile(r"\b(TYPE|VALUE|TOKEN|GROUP)_[A-Z_]+")
CASES = [
    pytest.param(client, case, fault, id="-".join([client, name, *([fault] if "each_fault" in case else [])]))
    for name, case in tomllib.loads(Path(__file__).with_name("cases.toml").read_text()).items()
    for fault in case.get("each_fault", ["none"])
    for client in ("rust", "python", "typescript", "go")
    if client not in case.get("except", [])
]


class Session:
    """The state of one case."""

    def __init__(self, cluster, nodes, proxy, driver, token_file, log, namespace):
        self.cluster, self.nodes, self.proxy, self.driver, self.token_file = cluster, nodes, proxy, driver, token_file
        self.domain, self.revisions, self.last = f"{uuid4().hex}.example.com", [], None
        self.log, self.namespace = log, namespace

    def address(self, name):
        return name and f"{name}@{self.domain}"

    def identifier(self, name: str) -> dict[str, str]:
        kind, separator, value = name.partition(":")
        if kind == "foreign_token":
            child = self.cluster.new_namespace()
            self.cluster.cli("namespace", "configure", child, "--parent", self.cluster.new_namespace())
            url, headers = f"http://{self.nodes[0].address}/v1/{child}/tokens", {"content-type": "application/json"}
            _, body = fetch(url, "POST", json.dumps({"identifiers": [self.identifier(value)]}), headers)
            return json.loads(body)["tokens"][0]
        return {"type": kind, "value": value} if separator else {"type": "email", "value": self.address(name)}

    def call(self, call, person="ada", people=(), times=1, expect=None, **fields):
        if call == "watch":
            fields.setdefault("from", self.cluster.opt_out(self.address("start")) + 1)
        identifiers = [self.identifier(name) for name in people or [person]] * times
        request = {"call": call, "purpose": "sale", "identifiers": identifiers, **fields}
        print(json.dumps(request), file=self.driver.stdin, flush=True)
        assert select.select([self.driver.stdout], [], [], CALL_TIMEOUT)[0], f"{call} did not return"
        self.last = json.loads(self.driver.stdout.readline())
        expected = {name: value * times if name == "results" else value for name, value in expect.items()}
        assert {name: self.last.get(name) for name in expected} == expected, self.last

    def step(self, step):
        match step:
            case {"call": _}:
                self.call(**step)
            case {"opt_out": name}:
                self.revisions.append(self.cluster.opt_out(self.address(name)))
            case {"events": count}:
                for _ in range(count):
                    self.call("next", expect={"value": self.revisions.pop(0)})
            case {"fault": fault}:
                self.proxy.fault = fault
            case {"faults": faults}:
                self.proxy.faults = list(faults)
            case {"kill": "leader" | "followers" as role}:
                for node in self.nodes[:1] if role == "leader" else self.nodes[1:]:
                    node.kill()
            case {"disconnect": True}:
                self.proxy.disconnect()
            case {"silence": True}:
                self.proxy.silence()
            case {"token": token}:
                self.token_file.write_text(token)
            case {"follow_link": True}:
                url = f"http://{self.nodes[0].address}{self.last['value']}"
                form = {"content-type": "application/x-www-form-urlencoded"}
                assert fetch(url, "POST", b"List-Unsubscribe=One-Click", form)[0] == 200
            case {"site_link_minutes": minutes} | {"page_link_minutes": minutes}:
                path, expires_at = self.last["value"]
                link_format = base64.urlsafe_b64decode(path.removeprefix("/u/")[:4])[0]
                assert (link_format == SITE_LINK_FORMAT) == ("site_link_minutes" in step)
                assert fetch(f"http://{self.nodes[0].address}{path}")[0] == 200
                assert -CALL_TIMEOUT < expires_at - time.time() - minutes * 60 <= 1
            case {"message": text}:
                assert text in self.last["message"]
            case {"logged": reasons}:
                lines = (WARNING.search(line) for line in self.log.read_text().splitlines())
                assert [found[0] for found in lines if found] == reasons, self.log.read_text()
            case {"log_has": text, "log_lacks": secret}:
                assert text in self.log.read_text() and secret not in self.log.read_text()
            case {"configure": flags}:
                self.cluster.cli("namespace", "configure", self.namespace, *flags)
            case {"cli": arguments}:
                self.cluster.cli(*arguments)
            case {"nodes": count}:
                assert len({exchange.node for exchange in self.proxy.exchanges}) >= count
            case {"max_timeout_ms": limit}:
                timeouts = [exchange.headers["grpc-timeout"] for exchange in self.proxy.exchanges]
                assert (
                    max(int(one[:-1]) * {"S": 1e3, "m": 1, "u": 1e-3, "n": 1e-6}[one[-1]] for one in timeouts) <= limit
                )
            case {"requests": count}:
                seen, self.proxy.exchanges = self.proxy.exchanges, []
                assert len(seen) == count
                if "request_ids" in step:
                    assert len({exchange.request_id for exchange in seen} - {None}) == step["request_ids"]
                assert (seen[-1].received_at - seen[0].received_at) * 1000 >= step.get("min_span_ms", 0)
            case _:
                raise ValueError(f"unknown step {step}")


@pytest.mark.parametrize(("client", "case", "fault"), CASES)
def test_case(client, case, fault, cluster, request, tmp_path):
    nodes, command = cluster.leader_first(), request.getfixturevalue(client)
    with ExitStack() as stack:
        proxy = stack.enter_context(closing(Proxy([node.address for node in nodes])))
        proxy.fault = fault
        settings = {
            "endpoints": [f"http://{one}" for one in proxy.addresses],
            "deadline_ms": case.get("deadline_ms", 30_000),
            "namespace": cluster.new_namespace() if case.get("own_namespace") else "",
        }
        match case.get("endpoints"):
            case "closed":
                settings["endpoints"] = [f"http://{stack.enter_context(closed_address())}"]
            case "http_to_tls":
                settings["endpoints"] = [f"http://{request.getfixturevalue('secure').address}"]
            case "https_to_plaintext":
                settings["endpoints"] = [f"https://{nodes[0].address}"]
                settings["ca_file"] = str(request.getfixturevalue("secure").directory.parent / "secure/ca.pem")
            case "groups":
                node = request.getfixturevalue("groups")
                settings["endpoints"] = [f"http://{node.address}"]
                (tmp_path / "token").write_text((node.directory.parent / "token").read_text())
                settings["token_file"] = str(tmp_path / "token")
            case "secure" | "untrusted" as authority:
                node = request.getfixturevalue("secure")
                (tmp_path / "token").write_text(case.get("token") or (node.directory.parent / "token").read_text())
                settings["endpoints"] = [f"https://{node.address}"]
                settings["ca_file"] = str(node.directory.parent / authority / "ca.pem")
                settings["token_file"] = str(tmp_path / "token")
        log = tmp_path / "driver.log"
        stack.callback(lambda: print(log.read_text()))
        driver = stack.enter_context(
            running(*command, json.dumps(settings), log=log, stdout=subprocess.PIPE, text=True)
        )
        session = Session(cluster, nodes, proxy, driver, tmp_path / "token", log, settings["namespace"])
        for step in case["steps"]:
            session.step(step)
        assert not proxy.faults, "some faults were never injected"
        assert fault == "none" or any(one.was_answered for one in proxy.exchanges), "the fault produced no response"
