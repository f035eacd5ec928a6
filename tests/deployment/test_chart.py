"""Renders the chart, and verifies its pods, principals and monitoring."""

import tomllib
from typing import Any

import pytest
import yaml
from harness import ROOT, attempt, run

RENDER = ["helm", "template", "refrain", ROOT / "deploy/helm/refrain", "--set=bringIn=0"]
RENDER += ["--values", ROOT / "tests/deployment/all-options.yaml"]
COMPONENT = "app.kubernetes.io/component"
ORDERS = ",".join(
    f"relays.orders.{value}"
    for value in ("broker=nats://nats", "from=a", "to=b", "drop=true", "purpose=sale", "person[0]=account=key")
)


def render(values: str, *kinds: str) -> list[Any]:
    objects = yaml.safe_load_all(run(*RENDER, f"--set={values}"))
    return [one for one in objects if one and one["kind"] in kinds]


def pods(values: str) -> dict[str, Any]:
    """Returns a pod or pod template of each component."""
    owners = render(values, "StatefulSet", "Deployment", "Job", "Pod")
    templates = [owner["spec"].get("template", owner) for owner in owners]
    found = {pod["metadata"]["labels"][COMPONENT]: pod for pod in templates}
    assert set(found) == {"node", "init", "bring-in", "backup", "sync", "relay", "test"}
    return found


def test_pod_labels_reach_every_pod_and_no_selector() -> None:
    for pod in pods("podLabels.team=privacy").values():
        assert pod["metadata"]["labels"]["team"] == "privacy"
    for one in render("podLabels.team=privacy", "StatefulSet", "Deployment", "Service", "PodDisruptionBudget"):
        assert "team" not in str(one["spec"]["selector"])


def test_only_new_keys_include_a_link_key() -> None:
    (keys,) = (one["data"] for one in render("", "Secret") if one["metadata"]["name"] == "refrain-keys")
    assert len({keys[f"{name}.key"] for name in ("token", "peer", "link")}) == 3
    assert "REFRAIN_LINK_KEY_FILE" in str(pods("")["node"])
    assert "REFRAIN_LINK_KEY_FILE" not in str(pods("keys.existingSecret=own")["node"])


@pytest.mark.parametrize("values", ["bootstrap=install", "bootstrap=install,keys.existingSecret=own"])
def test_render_without_cluster_access_has_no_init_job(values: str) -> None:
    assert render(f"{values},bringIn=-1", "Job") == []


@pytest.mark.parametrize(
    ("values", "name", "permissions"),
    [
        ("bringIn=-1", "jobs", {"cluster", "opt_out"}),
        ("bringIn=0", "jobs", {"cluster", "opt_out", "backup", "import", "erase", "erase_person"}),
        ("", "backup", {"backup", "evidence"}),
    ],
)
def test_principal_has_only_the_required_permissions(values: str, name: str, permissions: set[str]) -> None:
    (config,) = (one["data"] for one in render(values, "ConfigMap") if one["metadata"]["name"] == "refrain")
    ((grant,),) = (one["grant"] for one in tomllib.loads(config["refrain.toml"])["principal"] if one["name"] == name)
    assert set(grant["permissions"]) == permissions


def test_changed_pages_restart_no_node() -> None:
    assert pods("pages.company.name=Other")["node"] == pods("")["node"]


@pytest.mark.parametrize("change", ["podLabels.team=privacy", "serviceAccount.name=own"])
def test_changed_init_job_gets_new_name(change: str) -> None:
    before = {job["metadata"]["name"] for job in render("", "Job")}
    assert {job["metadata"]["name"] for job in render(change, "Job")} != before


@pytest.mark.parametrize(
    ("values", "shared", "sync", "created"),
    [
        ("", "refrain", "refrain-sync", ["refrain", "refrain-sync"]),
        ("serviceAccount.name=own,sync.serviceAccount=null", "own", "own", ["own"]),
        (
            "serviceAccount.name=own,serviceAccount.create=false,serviceAccount.annotations=null",
            "own",
            "refrain-sync",
            ["refrain-sync"],
        ),
        # An upgrade with `--reuse-values` lacks the values that the earlier chart did not have.
        ("serviceAccount=null,sync.serviceAccount=null,podLabels=null", None, None, []),
    ],
)
def test_service_accounts(values: str, shared: object, sync: object, created: list[str]) -> None:
    assert sorted(one["metadata"]["name"] for one in render(values, "ServiceAccount")) == created
    for component, pod in pods(values).items():
        for field in ("serviceAccountName", "serviceAccount"):
            assert pod["spec"].get(field) == (sync if component == "sync" else shared)
        assert pod["spec"]["automountServiceAccountToken"] is False


def test_backup_can_have_its_own_service_account() -> None:
    values = "backup.serviceAccount.create=true,backup.serviceAccount.annotations.role=writer,backup.interval=5s"
    created = {one["metadata"]["name"]: one["metadata"]["annotations"] for one in render(values, "ServiceAccount")}
    assert created["refrain-backup"] == {"role": "writer"}
    found = {name: pod["spec"] for name, pod in pods(values).items()}
    assert [name for name, pod in found.items() if pod["serviceAccountName"] == "refrain-backup"] == ["backup"]
    assert "--interval=5s" in found["backup"]["containers"][0]["args"]


@pytest.mark.parametrize(
    ("values", "error"),
    [
        (r"podLabels.app\.kubernetes\.io/name=other", "selectors"),
        (r"podLabels.app\.kubernetes\.io/instance=other", "selectors"),
        (r"podLabels.app\.kubernetes\.io/component=node", "selectors"),
        ("podLabels.team=true", "string"),
        ("settings.allow_plaintext=true", "allow_plaintext"),
        ("settings.separate_keys=false", "separate_keys"),
        ("serviceAccount.nmae=own", "nmae"),
        ("serviceAccount.create=false", "requires serviceAccount.create"),
        ("sync.serviceAccount.create=false", "requires sync.serviceAccount.create"),
        ("serviceAccount.name=refrain-sync", "both create"),
        ("backup.serviceAccount.create=true,backup.serviceAccount.name=refrain-sync", "both create"),
        ("relays.clicks.form=clicks", "form"),
        ("relays.clicks.person={email}", "person"),
        ("relays.clicks.purpose=Analytics Events", "purpose"),
        ("relays.other.from=clicks", "purpose"),
        ("relays.clicks.broker=nats://nats", "exactly one"),
        (f"{ORDERS},relays.orders.drop=false", "aside or drop"),
        (f"{ORDERS},relays.orders.broker=amqp://user:password@rabbit", "use brokerSecret"),
        (ORDERS.replace("orders", "My_Orders"), "My_Orders"),
        ("principals[0].name=relay-clicks", "already defines"),
    ],
)
def test_invalid_values_are_rejected(values: str, error: str) -> None:
    result = attempt(*RENDER, f"--set={values}")
    assert result.returncode != 0 and error in result.stderr


def test_relay_values_reach_only_their_own_container() -> None:
    clicks, orders = (one["spec"]["template"]["spec"]["containers"][0] for one in render(ORDERS, "Deployment"))
    assert set(clicks["args"]) > {
        "--person=email=json:email",
        "--person=account=key",
        "--order-by=json:order",
        "--pass-through=json:op=d",
        "--no-stamp",
        "--schema-version=20270101",
        "--broker-config=/etc/refrain/broker/kafka.properties",
    }
    assert "--drop" in orders["args"] and "--drop" not in clicks["args"]
    assert {"name": "REFRAIN_BROKER", "valueFrom": {"secretKeyRef": {"name": "broker", "key": "url"}}} in clicks["env"]
    assert clicks["image"] == "registry.example.org/refrain:kafka" != orders["image"]


def test_relay_principal_covers_only_its_route() -> None:
    values = f"{ORDERS},relays.orders.gate=true,relays.orders.namespace=shop,relays.orders.service=orders"
    (config,) = (one["data"] for one in render(values, "ConfigMap") if one["metadata"]["name"] == "refrain")
    found = {one["name"]: one["services"] + one["grant"] for one in tomllib.loads(config["refrain.toml"])["principal"]}
    grant = {"permissions": ["check"], "namespaces": ["default"], "purposes": ["analytics"]}
    assert found["relay-clicks"] == ["relay-clicks", grant]
    grant = {"permissions": ["check", "gate"], "namespaces": ["shop"], "purposes": ["sale"]}
    assert found["relay-orders"] == ["orders", grant]


def test_relay_alerts_cover_unready_and_missing_pods() -> None:
    objects = {(one["kind"], one["metadata"]["name"]): one for one in render(ORDERS, "Service", "ServiceMonitor")}
    assert objects["Service", "refrain-relay"]["spec"]["publishNotReadyAddresses"]
    job = objects["ServiceMonitor", "refrain-relay"]["spec"]["endpoints"][0]["relabelings"][0]["replacement"]
    nodes, _, relays = render(ORDERS, "PrometheusRule")[0]["spec"]["groups"]
    assert job not in str(nodes) and all(job in rule["expr"] for rule in relays["rules"])
    assert relays["rules"][0]["expr"] == f'up{{job="{job}"}} == 0 or absent(up{{job="{job}",relay="orders"}})'


def test_chart_without_relays_has_no_relay_objects() -> None:
    assert "relay" not in run(*RENDER, "--set=relays=null,monitoring.alertRules=false")
