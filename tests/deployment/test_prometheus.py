"""Follows the deployment and monitoring guides, and scrapes the cluster with a real Prometheus."""

import json
import os
import re
import shutil
from pathlib import Path
from typing import Any

from guides import block
from harness import ROOT, binary, free_port, probe, running, wait_until


def test_shipped_configuration_scrapes_tls_cluster(tmp_path: Path) -> None:
    ports = {port: free_port() for port in (7400, 7401, 7412, 7420, 7421, 7430, 7431, 9090, 9101)}

    def localize(text: str) -> str:
        text = re.sub(r":(\d{4})\b", lambda port: f":{ports[int(port[1])]}", text)
        text = text.replace("-g prometheus", f"-g {os.getgid()}")
        return text.replace("/etc/prometheus", str(tmp_path / "etc"))

    shutil.copytree(ROOT / "deploy/prometheus", tmp_path / "etc")
    config = tmp_path / "etc/prometheus.yaml"
    text = config.read_text().replace("probe.example.org", "127.0.0.1")
    for node, port in enumerate((7400, 7420, 7430), 1):
        text = text.replace(f"node-{node}.example.org:7400", f"localhost:{port}")
    assert "example.org" not in text
    config.write_text(localize(text))

    steps = [
        block("deploy.md", "refrain cert localhost"),
        # A new principal causes brief configuration drift, which would fail a single probe pass.
        block("monitor.md", "--prepare").replace("# run continuously", "&"),
        block("monitor.md", "principal new"),
        block("monitor.md", "/etc/prometheus"),
        "prometheus --config.file=etc/prometheus.yaml --storage.tsdb.path=series",
        " --web.listen-address=127.0.0.1:9090",
    ]
    # If a step fails, the trap stops the nodes.
    script = "trap 'kill $(jobs -p)' EXIT\n" + localize("".join(steps))
    variables = {
        "HOME": str(tmp_path),
        "PATH": f"{binary().parent}:{os.environ['PATH']}",
        "REFRAIN_TIMEOUT": "60s",
    }
    with running("bash", "-ec", script, cwd=tmp_path, env=variables, process_group=0) as shell:

        def get(path: str, field: str) -> Any:
            assert shell.poll() is None, "a command of the guides failed"
            status, body = probe(f"http://127.0.0.1:{ports[9090]}/api/v1/{path}")
            return json.loads(body)["data"][field] if status == 200 else []

        def values(query: str) -> list[str]:
            return [series["value"][1] for series in get(f"query?query={query}", "result")]

        try:
            wait_until(lambda: values('refrain_ready{job="refrain"}') == ["1"] * 3)
            wait_until(lambda: values('refrain_probe_ok{job="refrain-probe"}') == ["1"])
        finally:
            print([target["lastError"] for target in get("targets", "activeTargets")])

        def rule_health() -> set[str]:
            return {rule["health"] for group in get("rules", "groups") for rule in group["rules"]}

        wait_until(lambda: rule_health() == {"ok"})
