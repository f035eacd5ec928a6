"""Installs the chart and the Kustomize manifests, and uses the resulting cluster."""

import base64
import hashlib
import hmac
import json
import os
import re
import shlex
import time
from contextlib import closing
from pathlib import Path

import pytest
import yaml
from control_plane import control_plane
from guides import block
from harness import ROOT, attempt, binary, probe, run, wait_until
from kubelet import Kubelet

CHART = ROOT / "deploy/helm/refrain"
KUSTOMIZE = ROOT / "deploy/kubernetes"
ALL_OPTIONS = Path(__file__).with_name("all-options.yaml")
ADA = ["--email", "ada@example.com", "--purpose", "marketing.email"]
PEERS = [f"refrain-{one}.refrain-peers.refrain.svc:7401" for one in (1, 2)]
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


class Deployment:
    """A control plane and a kubelet. `directory` serves as the operator's home directory."""

    def __init__(self, plane, kubelet, refrain, directory):
        self.plane, self.kubelet, self.refrain, self.directory = plane, kubelet, refrain, directory
        self.namespace, self.credentials = "refrain", directory

    def follow(self, marker, page="kubernetes.md"):
        """Runs a block of a guide, except for CLI commands that need the cluster's network."""
        script, _, remote = block(page, marker).partition("refrain cluster ")
        self.run_script(script + (" true" if remote else ""))
        if remote:
            assert self.cli("cluster", *shlex.split(remote.replace("\\\n", ""))).returncode == 0

    def run_script(self, script):
        variables = {"HOME": str(self.directory), "PATH": f"{self.refrain.parent}:{os.environ['PATH']}"}
        run("bash", "-eo", "pipefail", "-c", script, cwd=self.directory, KUBECONFIG=self.plane.config, **variables)

    def cli(self, *args, token="admin.token", scheme="https"):
        endpoints = ",".join(f"{scheme}://refrain-{one}.refrain-peers.{self.namespace}.svc:7400" for one in range(3))
        variables = {"ENDPOINT": endpoints, "TIMEOUT": "30s", "OUTPUT": "json"}
        if scheme == "https":
            variables["CA_FILE"] = "/client/ca.pem"
        if token:
            variables["TOKEN"] = (self.credentials / token).read_text().strip()
        flags = ["--rm", "--user=0", f"--network={self.plane.network}", f"--volume={self.credentials}:/client"]
        flags += [f"--env=REFRAIN_{name}={value}" for name, value in variables.items()]
        return attempt("docker", "run", *flags, self.kubelet.image, *args)

    def secret(self, name):
        data = self.plane.get("-n", self.namespace, "secret", name)["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def members(self):
        return json.loads(self.cli("cluster", "status").stdout)["members"]

    def wait_for_pods(self, scheme="https"):
        """Waits until all nodes are listening, even if they are not ready."""

        def is_listening(ordinal):
            address = self.kubelet.addresses.get((self.namespace, f"refrain-{ordinal}"))
            return address and probe(f"{scheme}://{address}:7400/livez")[0] == 200

        wait_until(lambda: all(map(is_listening, range(3))))

    def wait_for_rollout(self):
        self.plane.kubectl("-n", self.namespace, "rollout", "status", "statefulset/refrain", "--timeout=5m")

    def fail_second_node(self):
        """Removes refrain-1 from the cluster, and damages its log so that it cannot start."""
        (failed,) = [member["node_id"] for member in self.members() if member["peer_address"].startswith("refrain-1")]
        assert self.cli("cluster", "remove", failed).returncode == 0
        for file in self.kubelet.claim("refrain", "data-refrain-1").glob("*.ring"):
            file.write_bytes(b"damaged")
        self.plane.kubectl("-n", "refrain", "delete", "pod", "refrain-1")

    def verify(self):
        """Verifies that three voters serve only authenticated callers, and opts Ada out."""
        assert [member["role"] for member in self.members()] == ["voter"] * 3
        assert self.cli("check", *ADA).returncode == 0
        assert self.cli("opt-out", *ADA).returncode == 0
        assert self.cli("check", *ADA).returncode == 3
        assert self.cli("cluster", "remove", "0", token=None).returncode == 77
        assert self.cli("check", *ADA, "--timeout=1s", scheme="http").returncode not in (0, 3)


@pytest.fixture
def deployment(tmp_path):
    refrain = binary()
    for name in ("plane", "volumes", "home"):
        (tmp_path / name).mkdir()
    (tmp_path / "home/deploy").symlink_to(ROOT / "deploy")
    with (
        control_plane(tmp_path / "plane", refrain) as plane,
        closing(Kubelet(plane, os.environ["TEST_IMAGE"], tmp_path / "volumes")) as kubelet,
    ):
        yield Deployment(plane, kubelet, refrain, tmp_path / "home")


def test_default_values(deployment):
    plane = deployment.plane
    deployment.follow("helm install")
    deployment.follow("refrain-keys.yaml")
    deployment.verify()

    def secrets():
        return [deployment.secret(f"refrain-{name}") for name in ("keys", "tls", "tokens")]

    before = secrets()
    plane.helm("upgrade", "refrain", CHART, "-n", "refrain", "--set=settings.log=warn")
    deployment.wait_for_rollout()
    assert secrets() == before
    assert deployment.cli("check", *ADA).returncode == 3
    regenerated = plane.helm("template", "refrain", CHART, "-n", "refrain", "--show-only=templates/keys.yaml")
    assert "immutable" in attempt("kubectl", "apply", "-f-", input=regenerated, KUBECONFIG=plane.config).stderr

    deployment.fail_second_node()
    deployment.follow("bringIn")
    assert [member["role"] for member in deployment.members()] == ["voter"] * 3


def test_lost_volumes_never_lead_to_an_empty_cluster(deployment):
    plane = deployment.plane
    deployment.follow("helm install")
    deployment.follow("refrain-keys.yaml")
    deployment.verify()
    plane.helm("uninstall", "refrain", "-n", "refrain", "--wait", "--cascade=foreground")
    plane.kubectl("-n", "refrain", "delete", "pvc", "data-refrain-0")
    assert "No cluster was formed" in plane.helm("install", "refrain", CHART, "-n", "refrain")
    assert plane.get("-n", "refrain", "jobs")["items"] == []
    plane.helm("upgrade", "refrain", CHART, "-n", "refrain", "--set=bootstrap=always")

    def init_log():
        pods = list(deployment.kubelet.pods.items())
        return "".join(
            attempt("docker", "logs", uid).stderr for uid, pod in pods if "-init-" in pod["metadata"]["name"]
        )

    wait_until(lambda: "already belongs to cluster" in init_log())
    assert deployment.cli("check", *ADA).returncode == 3
    assert attempt("helm", "test", "refrain", "-n", "refrain", KUBECONFIG=plane.config).returncode != 0

    # Lose all volumes, and restore a backup.
    home, refrain = deployment.directory, deployment.refrain
    recipient = run(refrain, "backup", "key", home / "backup.key").strip()
    assert deployment.cli("backup", "/client/backup", "--recipient", recipient).returncode == 0
    (home / "token.key").touch(0o600)
    (home / "token.key").write_text(deployment.secret("refrain-keys")["token.key"])
    plane.helm("uninstall", "refrain", "-n", "refrain", "--wait", "--cascade=foreground")
    plane.kubectl("-n", "refrain", "delete", "pods,pvc", "--all")
    plane.apply("v1", "PersistentVolumeClaim", "data-refrain-0", "refrain", spec=CLAIM)
    uid = plane.get("-n", "refrain", "pvc", "data-refrain-0")["metadata"]["uid"]
    data = deployment.kubelet.directory / uid
    run(refrain, "restore", "backup", "--key=backup.key", "--token-key-file=token.key", "--data", data, cwd=home)
    run("chown", "-R", "65532:65532", data)
    plane.helm("install", "refrain", CHART, "-n", "refrain")
    wait_until(lambda: deployment.cli("check", *ADA).returncode == 3)
    deployment.wait_for_pods()
    assert deployment.cli("cluster", "add", *PEERS).returncode == 0
    assert [member["role"] for member in deployment.members()] == ["voter"] * 3


def test_all_options(deployment):
    plane, kubelet, directory = deployment.plane, deployment.kubelet, deployment.directory
    namespace = deployment.namespace = "everything"
    plane.kubectl("create", "namespace", namespace)
    plane.kubectl("-n", namespace, "create", "serviceaccount", "mailer")
    deployment.follow("clusterrolebinding", "access-control.md")
    webhook_key = os.urandom(24)
    literal = f"--from-literal=WEBHOOK_SECRET=whsec_{base64.b64encode(webhook_key).decode()}"
    plane.kubectl("-n", namespace, "create", "secret", "generic", "connectors", literal)
    plane.apply("v1", "PersistentVolumeClaim", "backups", namespace, spec=CLAIM)
    recipient = run(deployment.refrain, "backup", "key", directory / "backup.key").strip()
    plane.helm(
        "install", "refrain", CHART, "-n", namespace, "-f", ALL_OPTIONS, f"--set=backup.recipients[0]={recipient}"
    )

    # Stand in for cert-manager.
    spec = plane.get("-n", namespace, "certificate", "refrain")["spec"]
    run(deployment.refrain, "cert", "node", *spec["dnsNames"], cwd=directory)
    files = ["--from-file=tls.crt=node.pem", "--from-file=tls.key=node.pem", "--from-file=ca.crt=ca.pem"]
    plane.kubectl("-n", namespace, "create", "secret", "generic", spec["secretName"], *files, cwd=directory)
    deployment.wait_for_rollout()
    (directory / "admin.token").write_text(deployment.secret("refrain-tokens")["admin"])
    deployment.verify()
    plane.helm("test", "refrain", "-n", namespace)

    (directory / "mailer.token").write_text(
        plane.kubectl("-n", namespace, "create", "token", "mailer", "--audience=refrain")
    )
    wait_until(lambda: deployment.cli("check", *ADA, token="mailer.token").returncode == 3)
    assert deployment.cli("opt-out", *ADA, token="mailer.token").returncode == 77

    node = kubelet.addresses[namespace, "refrain-0"]
    assert "Example &quot;Shop&quot; &lt;3" in probe(f"https://{node}:7402/u/form/do-not-sell")[1]
    assert probe(f"https://{node}:7402/console")[0] == 404
    (endpoint,) = plane.get("-n", namespace, "servicemonitor", "refrain")["spec"]["endpoints"]
    credentials = endpoint["authorization"]["credentials"]
    headers = {"authorization": f"Bearer {deployment.secret(credentials['name'])[credentials['key']]}"}
    assert "refrain_ready 1" in probe(f"https://{node}:7400/metrics", headers=headers)[1]

    body, now = json.dumps({"data": {"identifier": "bob@example.com"}}), str(int(time.time()))
    signature = base64.b64encode(hmac.digest(webhook_key, f"1.{now}.{body}".encode(), hashlib.sha256)).decode()
    hook = {"webhook-id": "1", "webhook-timestamp": now, "webhook-signature": f"v1,{signature}"}
    connector = namespace, "refrain-sync-0"
    wait_until(
        lambda: probe(f"http://{kubelet.addresses[connector]}:7411/shop", "POST", body, hook, timeout=20)[0] == 200
    )
    assert deployment.cli("check", "--email", "bob@example.com", "--purpose", "marketing.email").returncode == 3
    wait_until(lambda: '"shop"' in deployment.cli("sync", "status").stdout)
    plane.kubectl("-n", namespace, "rollout", "status", "statefulset/refrain-sync", "--timeout=2m")
    wait_until(lambda: probe(f"http://{kubelet.addresses[connector]}:7412/healthz")[0] == 200)
    pod = plane.get("-n", namespace, "pod", "refrain-sync-0")["spec"]
    account = plane.get("-n", namespace, "serviceaccount", pod["serviceAccountName"])
    assert "eks.amazonaws.com/role-arn" in account["metadata"]["annotations"]
    (container,) = pod["containers"]
    assert {"name": "AWS_REGION", "value": "eu-west-1"} in container["env"]
    assert "/etc/extra" in [mount["mountPath"] for mount in container["volumeMounts"]]

    verify = ["backup", "verify", kubelet.claim(namespace, "backups") / "refrain", "--key", directory / "backup.key"]
    wait_until(lambda: attempt(deployment.refrain, *verify).returncode == 0)


def test_existing_secrets(deployment):
    plane, directory = deployment.plane, deployment.directory
    plane.kubectl("create", "namespace", "refrain")
    run(deployment.refrain, "cert", "node", "*.refrain-peers.refrain.svc", cwd=directory)
    values = {"tokens": {"sha256": {}}, "settings": {"link_key_file": "/etc/refrain/keys/link.key"}}
    for name in ("admin", "jobs"):
        (directory / f"{name}.token").write_text(token := os.urandom(32).hex())
        values["tokens"]["sha256"][name] = hashlib.sha256(token.encode()).hexdigest()
    for name, flags in {
        "keys": [f"--from-literal={key}.key={os.urandom(32).hex()}" for key in ("token", "peer", "link")],
        "tls": ["--from-file=tls.crt=node.pem,tls.key=node.pem,ca.crt=ca.pem"],
        "tokens": ["--from-file=admin=admin.token,jobs=jobs.token"],
    }.items():
        plane.kubectl("-n", "refrain", "create", "secret", "generic", f"own-{name}", *flags, cwd=directory)
        values.setdefault(name, {})["existingSecret"] = f"own-{name}"
    render = ["helm", "template", "refrain", CHART, "-n", "refrain", "--skip-tests", "-f-"]
    manifests = run(*render, input=json.dumps(values))
    assert manifests == run(*render, input=json.dumps(values))
    plane.kubectl("apply", "-f-", input=manifests)
    assert plane.get("-n", "refrain", "jobs")["items"] == []
    deployment.wait_for_pods()
    deployment.follow("cluster init")
    deployment.wait_for_rollout()
    deployment.verify()


def test_existing_keys_without_a_link_key_form_no_cluster(deployment):
    plane = deployment.plane
    plane.kubectl("create", "namespace", "refrain")
    keys = [f"--from-literal={key}.key={os.urandom(32).hex()}" for key in ("token", "peer")]
    plane.kubectl("-n", "refrain", "create", "secret", "generic", "own-keys", *keys)
    notes = plane.helm("install", "refrain", CHART, "-n", "refrain", "--set=keys.existingSecret=own-keys")
    assert "No cluster was formed" in notes
    assert plane.get("-n", "refrain", "jobs")["items"] == []
    (deployment.directory / "ca.pem").write_text(deployment.secret("refrain-tls")["ca.crt"])
    (deployment.directory / "admin.token").write_text(deployment.secret("refrain-tokens")["admin"])
    deployment.wait_for_pods()
    result = deployment.cli("cluster", "init", "--with", *PEERS)
    assert result.returncode != 0 and "link" in result.stdout + result.stderr


def test_kustomize(deployment):
    plane, kubelet = deployment.plane, deployment.kubelet
    deployment.follow("apply -k")
    setup = deployment.credentials = deployment.directory / "refrain-setup"
    deployment.wait_for_rollout()
    deployment.verify()

    # The control plane has no Deployment controller, so run the probe's pod directly.
    assert deployment.cli("probe", "--prepare").returncode == 0
    files = "--from-file=ca.pem,probe.token=admin.token"
    plane.kubectl("-n", "refrain", "create", "secret", "generic", "refrain-probe", files, cwd=setup)
    spec = yaml.safe_load((KUSTOMIZE / "probe.yaml").read_text())["spec"]["template"]["spec"]
    plane.apply("v1", "Pod", "probe", "refrain", spec=spec)
    address = wait_until(lambda: kubelet.addresses.get(("refrain", "probe")))
    wait_until(lambda: "refrain_probe_ok 1" in probe(f"http://{address}:9101/metrics")[1])
    plane.kubectl("-n", "refrain", "delete", "pod", "probe")

    deployment.fail_second_node()
    plane.kubectl("-n", "refrain", "apply", "-f", KUSTOMIZE / "bring-in-job.yaml")
    plane.kubectl("-n", "refrain", "wait", "--for=condition=complete", "job/refrain-bring-in", "--timeout=5m")


def test_insecure_cluster_is_secured_and_moves_to_helm(deployment):
    plane, home = deployment.plane, deployment.directory
    plane.kubectl("create", "namespace", "refrain")
    key = os.urandom(32).hex()
    plane.kubectl(
        "-n", "refrain", "create", "secret", "generic", "refrain-token-key", f"--from-literal=token.key={key}"
    )
    plane.kubectl("-n", "refrain", "apply", "-k", Path(__file__).with_name("plaintext"))
    deployment.wait_for_pods("http")
    assert deployment.cli("cluster", "init", "--with", *PEERS, token=None, scheme="http").returncode == 0
    deployment.wait_for_rollout()
    assert deployment.cli("opt-out", *ADA, token=None, scheme="http").returncode == 0

    script = block("kubernetes.md", "apply -k").replace("> peer.key", f"> peer.key; echo {key} >> peer.key")
    skipped = "token.key|link.key|key-files|init|create namespace"
    lines = [line for line in script.splitlines() if not re.search(skipped, line)]
    deployment.run_script("\n".join(lines))
    deployment.wait_for_rollout()
    deployment.credentials = home / "refrain-setup"
    assert deployment.cli("check", *ADA).returncode == 3

    files = [f"--from-literal=token.key={key}", f"--from-file={deployment.credentials}/peer.key"]
    plane.kubectl("-n", "refrain", "create", "secret", "generic", "own-keys", *files)
    plane.kubectl("-n", "refrain", "delete", "-k", KUSTOMIZE, "--cascade=foreground")
    plane.helm("install", "refrain", CHART, "-n", "refrain", "--set=keys.existingSecret=own-keys", "--wait")
    deployment.credentials = home
    (home / "ca.pem").write_text(deployment.secret("refrain-tls")["ca.crt"])
    (home / "admin.token").write_text(deployment.secret("refrain-tokens")["admin"])
    assert deployment.cli("check", *ADA).returncode == 3
