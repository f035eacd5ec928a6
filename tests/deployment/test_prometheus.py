"""Follows the deployment and monitoring guides, and scrapes the cluster with a real Prometheus.

Also evaluates the alert for silent services against two weeks of backfilled history.
"""

import json
import os
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import yaml
from guides import block
from harness import ROOT, binary, free_port, probe, run, running, wait_until

HOUR = 3600
DAY = 24 * HOUR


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
    # Every group must be evaluated before the test times out.
    rules = tmp_path / "etc/refrain.rules.yaml"
    rules.write_text(rules.read_text().replace("interval: 2m", "interval: 15s"))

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


@contextmanager
def prometheus(directory: Path, groups: list[Any]) -> Iterator[Callable[..., Any]]:
    """Runs Prometheus with the default retention, and yields a function that calls its API."""
    (directory / "rules.yaml").write_text(yaml.safe_dump({"groups": groups}))
    (directory / "prometheus.yaml").write_text("rule_files: [rules.yaml]")
    address = f"127.0.0.1:{free_port()}"

    def query(path: str, **parameters: object) -> Any:
        status, body = probe(f"http://{address}/api/v1/{path}?{urlencode(parameters)}")
        assert status == 200, body
        return json.loads(body)["data"]["result"]

    flags = ["--config.file=prometheus.yaml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with running("prometheus", *flags, cwd=directory):
        wait_until(lambda: probe(f"http://{address}/-/ready")[0] == 200)
        yield query


def backfill(directory: Path, samples: list[str]) -> None:
    (directory / "history").write_text("\n".join([*samples, "# EOF\n"]))
    command = ["tsdb", "create-blocks-from", "openmetrics", "--max-block-duration=1000h"]
    run("promtool", *command, "history", "data", cwd=directory)


def test_silence_alert_fires_only_for_stopped_services(tmp_path: Path) -> None:
    now = int(time.time())
    start = (now - 15 * DAY) // HOUR * HOUR + HOUR
    # Checks per sample and node, by the sample's age. It is now Sunday night for `weekdays`.
    services: dict[str, Callable[[int], int]] = {
        "steady": lambda age: 100,
        "stopped": lambda age: 100 * (age > 6 * HOUR),
        "nearly-stopped": lambda age: 100 if age > 6 * HOUR else 2,
        "stopped-before-restart": lambda age: 100 * (age > 4 * DAY),
        "weekly": lambda age: 5000 * (6 * DAY < age % (7 * DAY) < 6 * DAY + HOUR),
        "weekly-late": lambda age: 5000 * (age > DAY and 12 * HOUR < age % (7 * DAY) < 20 * HOUR),
        "weekdays": lambda age: 100 * (age % (7 * DAY) > 2 * DAY),
        "office-hours": lambda age: 100 * (age % (7 * DAY) > 2 * DAY and 7 * HOUR < age % DAY < 15 * HOUR),
        "new": lambda age: 100 * (DAY < age < 3 * DAY),
        "one-off": lambda age: 100_000 * (10 * DAY < age < 10 * DAY + HOUR),
    }
    times = range(start, now, 240)
    samples = [f'refrain_ready{{job="refrain",instance="a"}} 1 {at}' for at in (*times, now)]
    for node, restart in (("a", 3 * DAY), ("b", 2 * DAY)):
        for service, checks in services.items():
            series = f'refrain_service_checks_total{{job="refrain",instance="{node}",calling_service="{service}"}}'
            total = 0
            for at in times:
                # A restart drops the series until the service's next check.
                total = checks(now - at) + (0 if 0 <= now - at - restart < 240 else total)
                if total:
                    samples.append(f"{series} {total} {at}")
    backfill(tmp_path, samples)

    groups = yaml.safe_load((ROOT / "deploy/prometheus/refrain.rules.yaml").read_text())["groups"]
    group = next(group for group in groups if group["name"] == "refrain-services")
    *recordings, alert = group["rules"]
    history = {"start": start, "end": now, "step": HOUR}
    for rule in recordings:
        with prometheus(tmp_path, []) as query:
            samples = []
            for result in query("query_range", query=rule["expr"], **history):
                labels = f'job="refrain",calling_service="{result["metric"]["calling_service"]}"'
                samples += [f"{rule['record']}{{{labels}}} {value} {at}" for at, value in result["values"]]
        backfill(tmp_path, samples)

    def names(results: Any) -> set[str]:
        return {result["metric"]["calling_service"] for result in results}

    # Only the delays differ from the shipped rules.
    group["interval"] = "1s"
    alert["for"] = "2s"
    with prometheus(tmp_path, [group]) as query:
        expected = {"stopped", "nearly-stopped", "stopped-before-restart"}
        assert names(wait_until(lambda: query("query", query='ALERTS{alertstate="firing"}'))) == expected
        # No other service met the condition at any earlier time.
        assert names(query("query_range", query=alert["expr"], **history)) == expected
