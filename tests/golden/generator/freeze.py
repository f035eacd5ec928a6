#!/usr/bin/env python3
"""Writes the fixture of a release, with the responses of that release's own binary.

REFRAIN_BIN=path/to/refrain tests/golden/generator/freeze.py NAME
"""

import hashlib
import json
import os
import sys
import time
import zipfile
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "support/python"))

import connector
from harness import ROOT, wait_until
from history import SPELLINGS, History, request_id
from node import Json, Node, email, identifiers

# The permissions, by the level of the first release that has them.
PERMISSIONS = {
    1: "check opt_out opt_in import watch audit override registry cluster metrics report erase",
    8: "evidence backup gate",
    15: "erase_person",
}
PEOPLE = {
    "default": "bea eve ida kim lena liv mary nobody noor olaf olga row0 row299 ruth sam uma zoe",
    "shop": "eve row299",
    "club": "eve grace grace2",
    "brand": "lena noor",
}
PURPOSES = "marketing.email marketing.post advertising analytics sale profiling service.recall letters research studies"
STATUS = "feature_level revision state_hash journal_root"
# Response fields that depend on the time of the request or on later events.
VOLATILE = {"decision_id", "evaluated_at", "revision"}
KEPT = """node cluster backup backup.key recipient refrain-sync-state sendgrid.toml sendgrid.key subscribers.csv
token.key refrain.toml journal.keys receipt.json"""


def write_cluster(home: Path) -> Json:
    """Leaves three nodes with logs of different lengths. The leader's ends with an uncommitted write."""
    (home / "cluster").mkdir()
    with ExitStack() as stack:
        nodes = [stack.enter_context(Node(home, f"cluster/{index}", "--join")) for index in range(3)]
        leader, follower, straggler = nodes
        leader.run(f"cluster init --with {follower.peer} --with {straggler.peer} --timeout 60s")
        consents = []
        for index, node in enumerate(nodes):
            node.until_ready()
            consent = History(node, 0).set("default", email(f"consent{index}"), {"profiling": "in"})
            consents.append({"email": f"consent{index}@example.com", "revision": consent["revision"]})
        level = leader.status()["feature_level"]
        opted_out = [f"person{index}@example.com" for index in range(10)]
        for index, address in enumerate(opted_out):
            if index == 5:
                straggler.kill()
            leader.run(f"opt-out --email {address} --purpose analytics")
        # A linearizable read waits until the follower has applied the last opt-out.
        follower.call("POST /v1/default/check", {"identifiers": email("nobody"), "purpose": "analytics"})
        tail = {"identifiers": email("tail"), "preferences": {"analytics": "out"}}
        follower.kill()
        status, text = leader.send("PATCH /v1/default/preferences", tail)
        assert status != 200 or json.loads(text)["committed"] is False, text
    peers = [node.peer for node in nodes]
    return {"feature_level": level, "peers": peers, "opted_out": opted_out, "consents": consents}


def write_principals(home: Path, level: int) -> None:
    """Configures Ada and Bob, who have all permissions and use their names as access tokens."""
    permissions = [name for since, names in PERMISSIONS.items() if since <= level for name in names.split()]
    with (home / "refrain.toml").open("w") as file:
        for name in ["ada", "bob"]:
            digest = hashlib.sha256(name.encode()).hexdigest()
            file.write(f'[[principal]]\nname = "{name}"\ntoken_sha256 = "{digest}"\n')
            file.write(f"[[principal.grant]]\npermissions = {json.dumps(permissions)}\n")


def write_node(home: Path, level: int) -> Json:
    """Leaves a node with a snapshot and a log tail, and its backup, receipt and connector state."""
    flags = ["--config", "refrain.toml", *(["--erasure-period-minutes=0"] if level >= 15 else [])]
    backup = "backup backup --recipient recipient"
    with Node(home, "node", *flags, "--snapshot-log-bytes=65536") as node:
        node.until_ready()
        history = History(node, level)
        history.registry()
        consents = {"ida": history.set("default", email("ida"), {"profiling": "in", "marketing.post": "in"})}
        history.before_snapshot()
        history.until_log_is_purged()
        if level >= 5:
            (home / "recipient").write_text(node.run("backup key backup.key"))
            node.run(backup)
        if level >= 15:
            history.erase()

        # With the default threshold, the remaining writes stay in the log.
        node.stop()
        node.start(*flags)
        node.until_ready()
        history.after_snapshot()
        consents["mary"] = history.set("default", email("mary"), {"marketing": "in", "sale": "out"})
        if level >= 7:
            node.run(f"evidence show {consents['ida']['revision']} --email ida@example.com --reason audit")
        # A restart must reproduce this bundle from the log, including Mary's evidence.
        history.fill_bundle("--purpose sale --namespace shop")
        expected = {
            "consents": [
                {"email": f"{name}@example.com", "revision": one["revision"]} for name, one in consents.items()
            ],
            "links": create_links(history),
            "suppressions": connector.sync(node) if level >= 11 else None,
        }
        stamp = {"identifiers": email("ida"), "purpose": "profiling", "want_stamp": True}
        wait_until(lambda: node.call("POST /v1/default/check", stamp).get("stamp"), "the node has a stamp key")
        node.run("opt-out --email rita@example.com --purpose sale --receipt receipt.json")
        (home / "journal.keys").write_text(node.run("journal keys"))
        if level >= 5:
            node.run(backup)
        expected |= {"checks": record_checks(node, level), "exchanges": record_exchanges(history)}
        status = node.status()
        node.stop()
    return {name: status[name] for name in STATUS.split()} | {"written_at": time.time_ns() // 1_000_000} | expected


def create_links(history: History) -> Json:
    """Returns the paths of links that have not been used yet."""
    noor = email("noor")
    links = {"unsubscribe": history.call("POST /v1/default/links", {"identifiers": noor, "purposes": ["sale"]})["path"]}
    if history.level >= 3:
        links["confirmation"] = history.set("default", noor, {"profiling": "in"}, confirm=True)["confirmation_path"]
    if history.level >= 8:
        links["page"] = history.call("POST /v1/default/page-links", {"identifiers": noor})["path"]
    return links


def record_checks(node: Node, level: int) -> list[Json]:
    known = {name: people for name, people in PEOPLE.items() if name != "brand" or level >= 3}
    subjects = [(name, email(person), PURPOSES) for name, people in known.items() for person in people.split()]
    subjects += [("default", identifiers(**{kind: value}), "sale ai_training") for kind, value in SPELLINGS]
    subjects += [("default", identifiers(account=account), "sale") for account in "12"]
    subjects += [("brand", identifiers(account="9"), "sale advertising")] if level >= 3 else []
    subjects += [("shop", identifiers(device="a-visitor"), "sale")]
    schema = node.call("GET /admin/v1/purposes")["schema_version"]
    checks = []
    for namespace, subject, purposes in subjects:
        request = {"identifiers": subject, "schema_version": schema, "service": "recall"}
        results = {}
        for purpose in purposes.split():
            status, text = node.send(f"POST /v1/{namespace}/check", request | {"purpose": purpose})
            response = json.loads(text)
            results[purpose] = f"{response['decision'] if status == 200 else 'error'} {response['reason']}"
        checks.append({"namespace": namespace, "request": request, "results": results})
    return checks


def record_exchanges(history: History) -> list[Json]:
    """Records requests whose responses later releases must repeat."""
    exchanges: list[Json] = []

    def record(route: str, body: Json | None = None, key: str = "") -> Json:
        response = {name: value for name, value in history.call(route, body, key=key).items() if name not in VOLATILE}
        exchanges.append({"route": route, "body": body, "key": key, "response": response})
        return response

    record("PATCH /v1/default/preferences", history.change(email("ben"), {"sale": "out"}), request_id())
    for path in ["namespaces", "purposes", "schema-floors", "changes"]:
        record(f"GET /admin/v1/{path}")
    record("GET /.well-known/jwks.json")
    for namespace, name in [("default", "eve"), ("default", "ida"), ("shop", "row299"), ("club", "grace")]:
        token = record(f"POST /v1/{namespace}/tokens", {"identifiers": email(name)})["tokens"][0]["token"]
        record(f"GET /v1/{namespace}/subjects/{token}/events?type=email")
    if history.level >= 12:
        record("POST /v1/default/processing:query", {"identifiers": email("ida")})
    return exchanges


def format_json(expected: Json) -> str:
    """Formats an object with one line for each field or array item."""
    fields = []
    for name, value in expected.items():
        text = json.dumps(value)
        if isinstance(value, list):
            text = "[\n" + ",\n".join(f"    {json.dumps(item)}" for item in value) + "\n  ]"
        fields.append(f'  "{name}": {text}')
    return "{\n" + ",\n".join(fields) + "\n}\n"


def main(name: str) -> None:
    fixture = ROOT / "tests/golden/data" / name
    if fixture.exists():
        sys.exit(f"{fixture} exists, and the fixture of a release must not change")
    os.umask(0o077)
    with TemporaryDirectory() as directory:
        home = Path(directory)
        (home / "token.key").write_text("5b" * 32)
        cluster = write_cluster(home)
        level = cluster.pop("feature_level")
        write_principals(home, level)
        expected = write_node(home, level) | {"cluster": cluster}
        files = [path for kept in KEPT.split() for path in [home / kept, *sorted((home / kept).rglob("*"))]]
        fixture.mkdir(parents=True)
        (fixture / "expected.json").write_text(format_json(expected))
        with zipfile.ZipFile(fixture / "files.zip", "w", zipfile.ZIP_DEFLATED, compresslevel=9) as archive:
            # The ballast only reserves disk space.
            for path in files:
                if path.is_file() and path.name != "ballast" and path.suffix != ".ready":
                    archive.write(path, path.relative_to(home))


if __name__ == "__main__":
    main(*sys.argv[1:])
