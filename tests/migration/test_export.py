"""The snapshot, the token formula and the successor's lookup, against a real node."""

import hashlib
import json
import random
import re
import runpy
import signal
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from subprocess import PIPE

import pytest
import refrain
from harness import ROOT, TIMEOUT, Node, binary, run, running, wait_until

EXAMPLE = runpy.run_path(str(ROOT / "examples/export/suppression.py"))
Snapshot, token = EXAMPLE["Snapshot"], EXAMPLE["token"]
KEY = b"\x5b" * 32
EXPORT = "watch --snapshot --no-follow -o json"
STATUS = dict.fromkeys(["OPTED_OUT", "CONSENT_ENDED", "UNCONFIRMED"], "deny") | {"OPTED_IN": "consent"}
PURPOSES = ["marketing", "marketing.email", "marketing.sms", "marketing.phone", "sale", "sharing", "ai_training"]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with Node(tmp_path) as node:
        yield node


def cli(node: Node, command: str, text: str = "") -> str:
    return run(binary(), *command.split(), "--endpoint", node.address, "--timeout=60s", input=text, cwd=node.directory)


def assert_lookup_agrees(node: Node, people: list[tuple[str, str]], purposes: list[str], namespace: str) -> None:
    cli(node, "opt-out --id account:known --all")
    file = node.directory / "export.jsonl"
    file.write_text(cli(node, EXPORT))
    snapshot = Snapshot(file, KEY, ("default", "account", "known"))
    parent = None if namespace == "default" else "default"
    with refrain.Client(node.address, namespace=namespace, deadline=60) as client:
        for kind, value in people:
            for purpose in purposes:
                decision = client.check(refrain.Identifier(kind, value), purpose)
                assert decision.error is None
                found = snapshot.decide(namespace, kind, [value], purpose, parent)
                if parent and (purpose, found, decision.reason) == ("marketing.phone", "deny", "OPTED_IN"):
                    continue  # See `also_denied_by` under "Child namespaces" in the guide.
                assert found == STATUS.get(decision.reason, "default"), (value, purpose)


def test_published_vectors_match_node_and_example(node: Node) -> None:
    guide = (ROOT / "docs/guides/export.md").read_text()
    assert f"refrain {EXPORT} > " in guide
    vectors = re.findall(r"\| `(\w+)` \| `(\w+)` \| `(.+)` \| `(1:\w+)` \|", guide)
    assert len(vectors) == 4
    cli(node, "namespace add brand")
    for namespace, kind, value, expected in vectors:
        assert token(KEY, namespace, kind, value) == expected
        cli(node, f"opt-out --namespace {namespace} --id {kind}:{value} --all")
        assert expected in cli(node, EXPORT)


def test_lookup_needs_generated_key_and_complete_export(tmp_path: Path) -> None:
    ready, file, known = tmp_path / "ready", tmp_path / "export.jsonl", ("default", "account", "1")
    flags = ["--listen=127.0.0.1:0", "--peer-listen=127.0.0.1:0", f"--ready-file={ready}", f"--data={tmp_path}/data"]
    with running(binary(), "serve", *flags):
        wait_until(lambda: ready.exists() and "}" in ready.read_text())
        address = json.loads(ready.read_text())["client"]
        run(binary(), "opt-out", "--id=account:1", "--all", "--endpoint", address)
        file.write_text(run(binary(), *EXPORT.split(), "--endpoint", address))
    key = EXAMPLE["read_key"](tmp_path / "data/token.key")
    assert Snapshot(file, key, known).decide("default", "account", ["1"], "sale") == "deny"
    for kind, value in [("email", "Ada@example.com"), ("phone", "(202) 555-0101")]:
        with pytest.raises(ValueError, match="normalized"):
            Snapshot(file, key, known).decide("default", kind, [value], "sale")
    with pytest.raises(ValueError, match="token key"):
        Snapshot(file, KEY, known)
    file.write_text(file.read_text().splitlines()[0])
    with pytest.raises(ValueError, match="incomplete"):
        Snapshot(file, key, known)


def test_export_marks_ended_and_unconfirmed_consents(node: Node) -> None:
    def opt_in(name: str, flags: str = "") -> None:
        cli(node, f"opt-in --id account:{name} --purpose marketing.email --evidence form {flags}")

    cli(node, "purpose put marketing.email --consent-text v1")
    opt_in("text", "--consent-text v1")
    cli(node, "purpose put marketing.email --consent-text v2")
    for name in ("valid", "ancestor", "related", "listed"):
        opt_in(name, "--consent-text v2 --valid-for 30")
    opt_in("pending", "--consent-text v2 --confirm")
    with refrain.Client(node.address, deadline=60) as client:
        person, said = refrain.account("expired"), datetime.now(UTC) - timedelta(days=1, seconds=-10)
        client.opt_in(person, "sharing", evidence="form", valid_for_days=1, expressed_at=said)
        cli(node, "opt-out --id account:ancestor --all")
        cli(node, "purpose put marketing.email --also-denied-by sale")
        cli(node, "opt-out --id account:related --purpose sale")
        cli(
            node, "import - --list old --purpose marketing", f"id,unsubscribed_at\naccount:listed,{datetime.now(UTC)}\n"
        )
        wait_until(lambda: client.check(person, "sharing").reason == "CONSENT_ENDED")
    standing = [json.loads(line)["standing"] for line in cli(node, EXPORT).splitlines()[:-1]]
    rows = {row["token"]: row for row in standing if row["purpose"] in ("marketing.email", "sharing")}
    names = ["valid", "pending", "text", "ancestor", "related", "listed", "expired"]
    for name in names:
        row = rows[token(KEY, "default", "account", name)]
        assert (row["ended"], row["unconfirmed"]) == (name in names[2:], name == "pending"), name
        assert row["stated_at"] and row["received_at"]
        assert bool(row.get("valid_until")) == (name not in ("pending", "text"))
    assert_lookup_agrees(node, [("account", name) for name in names], PURPOSES, "default")


def test_lookup_finds_hashed_erased_and_inherited_opt_outs(node: Node) -> None:
    for kind, value in [("email", "hash@example.com"), ("phone", "2025550143"), ("phone", "442079460958")]:
        digest = hashlib.sha256(value.encode()).hexdigest()
        cli(node, "import - --list hashes --purpose marketing", f"sha256_{kind}\n{digest}\n")
    cli(node, "opt-in --id account:erased --purpose sale --evidence form")
    cli(node, "erase --id account:erased --yes --confirmation erased.html")
    cli(node, "opt-out --id account:early --purpose sale")
    cli(node, "opt-in --id account:early --purpose sale --evidence form --signal user")
    cli(node, "namespace add brand")
    cli(node, "namespace configure brand --parent default")
    cli(node, "opt-out --id account:back --all")
    cli(node, "opt-in --namespace brand --id account:back --purpose sale --evidence form --signal user")
    people = [("email", "hash@example.com"), ("phone", "+12025550143"), ("phone", "+442079460958")]
    people += [("account", name) for name in ("erased", "early", "back", "stranger")]
    for namespace in ("default", "brand"):
        assert_lookup_agrees(node, people, PURPOSES, namespace)


def test_lookup_agrees_with_checks_after_random_histories(node: Node) -> None:
    rng = random.Random(1)
    cli(node, "purpose put marketing.phone --also-denied-by sale")
    people = [[("account", f"c{number}"), ("email", f"c{number}@example.com")] for number in range(60)]
    cli(node, "namespace add brand")
    cli(node, "namespace configure brand --parent default")
    with (
        refrain.Client(node.address, deadline=60) as parent,
        refrain.Client(node.address, namespace="brand", deadline=60) as child,
    ):
        for _ in range(500):
            client = rng.choice([parent, child])
            person = [refrain.Identifier(*one) for one in rng.sample(rng.choice(people), rng.randint(1, 2))]
            if (draw := rng.random()) < 0.1:
                client.report_signal(person)
            elif draw < 0.5:
                client.opt_out(person, rng.choice(["*", *PURPOSES]))
            else:
                client.opt_in(person, rng.choice(PURPOSES), evidence="form")
    cli(node, "purpose put marketing.sms --consent-text v1")
    cli(node, "purpose put marketing.sms --consent-text v2")
    identifiers = [one for person in people for one in person]
    assert_lookup_agrees(node, identifiers, PURPOSES, "default")
    assert_lookup_agrees(node, identifiers, [name for name in PURPOSES if name != "marketing"], "brand")


def test_export_lists_later_topic_under_migrated_consent(node: Node) -> None:
    cli(node, "purpose put marketing --default-in EU=deny")
    with refrain.Client(node.address, deadline=60) as client:
        said = datetime.now(UTC) - timedelta(days=900)
        client.opt_in(refrain.email("ada@example.com"), "marketing.email", evidence="old form", expressed_at=said)
    cli(node, "purpose put marketing.email.news")
    cli(node, "purpose put marketing.email.partners --default-deny")
    row, _ = map(json.loads, cli(node, EXPORT).splitlines())
    assert row["standing"]["allows"] == ["marketing.email", "marketing.email.news"]
    topics = ["marketing.email.news", "marketing.email.partners"]
    assert_lookup_agrees(node, [("email", "ada@example.com")], topics, "default")


def test_group_lookup_agrees_with_checks_after_random_histories(tmp_path: Path) -> None:
    config, file, rng = tmp_path / "refrain.toml", tmp_path / "export.jsonl", random.Random(1)
    for name in ("alice", "bob"):
        access_token = run(binary(), "principal", "new", name, "--permissions=all", "--config", config)
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(access_token)
    with (
        Node(tmp_path, "--config", config) as node,
        refrain.Client(node.address, token_file=tmp_path / "alice", deadline=60) as client,
    ):

        def admin(command: str) -> str:
            return cli(node, f"{command} --token-file alice")

        proposal = admin("namespace configure default --group-types workspace --propose")
        cli(node, f"changes approve {proposal.split('changes approve ')[1].split()[0]} --token-file bob")
        admin("opt-out --id account:known --all")
        admin("erase --id workspace:w0 --yes --confirmation erased.html")
        groups = [f"w{number}" for number in range(100)]
        for _ in range(400):
            group = refrain.Identifier("workspace", rng.choice(groups))
            purpose = rng.choice(PURPOSES[:4])
            if (draw := rng.random()) < 0.3:
                client.opt_out(group, rng.choice(["*", purpose, purpose]))
            else:
                client.opt_in(group, purpose, evidence="form", confirm=draw < 0.45)
        admin("purpose put marketing.sms --consent-text v1")
        admin("purpose put marketing.sms --consent-text v2")
        file.write_text(admin(EXPORT))
        snapshot, ignored = Snapshot(file, KEY, ("default", "account", "known")), 0
        for name in groups:
            for purpose in PURPOSES[:5]:
                decision = client.check([refrain.account("member"), refrain.Identifier("workspace", name)], purpose)
                assert decision.error is None
                lookup = ("default", "workspace", [name], purpose)
                assert snapshot.vetoes(*lookup) == (decision.reason == "OPTED_OUT"), (lookup, decision.reason)
                ignored += bool(decision) and snapshot.decide(*lookup) == "deny"
        assert ignored, "no group had an ended or unconfirmed consent"


def test_incomplete_snapshot_fails(node: Node) -> None:
    # The export must exceed the buffers between the node and the pipe.
    cli(node, "import - --list old --purpose *", "email\n" + "".join(f"c{n}@example.com\n" for n in range(60_000)))
    for fault, status in [("pipe", 1), ("signal", 1), ("node", 69)]:
        with running(binary(), *EXPORT.split(), "--endpoint", node.address, stdout=PIPE, stderr=PIPE) as export:
            assert export.stdout and export.stdout.readline()
            if fault == "pipe":
                export.stdout.close()
            elif fault == "signal":
                export.send_signal(signal.SIGINT)
            else:
                node.kill()
            output, errors = export.communicate(timeout=TIMEOUT)
            assert export.returncode == status, errors
            assert b"incomplete" in (output or b"") + errors
