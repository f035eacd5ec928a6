import asyncio
import importlib
import re
import subprocess
import sys
from pathlib import Path

import django
import django.test
import pytest
from fastapi.testclient import TestClient
from harness import ROOT, Node, binary, code_blocks, run, wait_until
from support import TIMEOUT

from refrain import Client, Denied, account


@pytest.mark.parametrize("name", ["django_shop", "fastapi_shop"])
def test_shop_recommends_only_when_allowed(
    name: str, node: Node, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REFRAIN_ENDPOINT", node.address)
    monkeypatch.setenv("SHOP_DEADLINE", str(TIMEOUT))
    shop = importlib.import_module(name)
    if name == "django_shop":
        django.setup()
    browser = django.test.Client() if name == "django_shop" else TestClient(shop.app)

    def status(person: str, **headers: str) -> object:
        headers |= {"x-account": person, "host": "127.0.0.1"}
        return browser.get("/recommendations", headers=headers).status_code

    assert (status(name), status("")) == (200, 400)
    assert status(name, cookie='a={"b; refrain_choices=1~personalization-b-5') == 403
    client.opt_out(account(name), "personalization")
    assert status(name) == 403
    if closing := shop.client.close():
        asyncio.run(closing)
    assert status("another") == 503


def test_job_does_not_start_after_opt_out(node: Node, client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REFRAIN_ENDPOINT", node.address)
    monkeypatch.setenv("CELERY_BROKER_URL", "memory://")
    client.opt_out(account("job"), "analytics")
    analyze = importlib.import_module("celery_jobs").analyze
    wait_until(lambda: isinstance(analyze.apply(["job"]).result, Denied))


def test_documented_examples_run(node: Node) -> None:
    manual = (ROOT / "docs/guides/python.md").read_text()
    code = "".join(code_blocks(manual, "python"))
    code = code.replace('"127.0.0.1:7400"', f'"{node.address}", deadline={TIMEOUT}, permit_life=600')
    output = subprocess.check_output([sys.executable, "-c", code], text=True, stderr=subprocess.STDOUT, timeout=TIMEOUT)
    assert "Unclosed" not in output
    for expected in ["ended: OPTED_OUT", *re.findall(r"print\(.*\)  # (.*)", code)]:
        assert expected in output


def test_testing_guide_passes(tmp_path: Path, dead: str) -> None:
    for index, example in enumerate(code_blocks((ROOT / "docs/guides/testing.md").read_text(), "python")):
        (tmp_path / f"test_{index}.py").write_text(example.replace("127.0.0.1:7400", dead))
    (tmp_path / "refrain").symlink_to(binary())
    assert "2 passed" in run(sys.executable, "-m", "pytest", cwd=tmp_path, PATH=str(tmp_path))
