"""Renders the Kustomize manifests."""

import yaml
from harness import ROOT, run


def test_nodes_require_tls_and_wait_for_a_cluster() -> None:
    objects = list(yaml.safe_load_all(run("kubectl", "kustomize", ROOT / "deploy/kubernetes")))
    assert "Job" not in {one["kind"] for one in objects}
    (pod,) = (one["spec"]["template"]["spec"] for one in objects if one["kind"] == "StatefulSet")
    variables = {one["name"] for one in pod["containers"][0]["env"]}
    assert {"REFRAIN_JOIN", "REFRAIN_TLS_CERT", "REFRAIN_CONFIG", "REFRAIN_PEER_KEY_FILE"} <= variables
    assert not {"REFRAIN_INSECURE", "REFRAIN_ALLOW_PLAINTEXT"} & variables


def test_secure_path_renders_the_same_objects() -> None:
    base, secure = (run("kubectl", "kustomize", ROOT / "deploy" / name) for name in ("kubernetes", "kubernetes-secure"))
    assert base == secure
