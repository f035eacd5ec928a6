"""Runs the Python blocks of `docs/guides/recipes.md`."""

from typing import Any

import pytest
from harness import ROOT, Node, code_blocks
from support import TIMEOUT

from refrain import Client, Error, Identifier, account

CONSENT, SWITCH = code_blocks((ROOT / "docs/guides/recipes.md").read_text(), "python")


def execute(code: str, address: str) -> dict[str, Any]:
    code = code.replace("timeout=5", f"timeout={TIMEOUT}").replace("service=", f"deadline={TIMEOUT}, service=")
    names: dict[str, Any] = {}
    exec(code.replace("127.0.0.1:7400", address), names)
    return names


def test_consent_context_denies_opt_outs_and_failed_checks(node: Node, client: Client) -> None:
    client.opt_out(account("shopper"), "sale")
    consent_context = execute(CONSENT, node.address)["consent_context"]
    assert consent_context([{"type": "account", "value": "shopper"}], ["analytics", "sale", "unknown"]) == {
        "consent": {"categoryPreferences": {"analytics": True, "sale": False, "unknown": False}},
        "consentManagement": {
            "provider": "custom",
            "allowedConsentIds": ["analytics"],
            "deniedConsentIds": ["sale", "unknown"],
        },
    }


def test_consent_context_denies_everything_without_a_node(dead: str) -> None:
    context = execute(CONSENT, dead)["context"]
    purposes = ["analytics", "advertising.targeted", "sale"]
    assert context["consent"]["categoryPreferences"] == dict.fromkeys(purposes, False)
    assert context["consentManagement"]["deniedConsentIds"] == purposes


def test_switch_covers_account_and_device(node: Node) -> None:
    recipe = execute(SWITCH, node.address)
    ada = recipe["ada"]
    with recipe["client"] as client:
        assert recipe["on"] is False
        on, revision = recipe["read_switch"](ada)
        assert on
        assert all(client.check_many(ada, "sale"))

        recipe["turn_off"](ada)
        with pytest.raises(Error):
            recipe["turn_on"](ada, revision)
        assert not any(client.check_many(ada, "sale"))


def test_switch_on_shared_device_shows_the_account(node: Node) -> None:
    recipe = execute(SWITCH, node.address)
    tv = Identifier("ctv", "0b1c2d3e4f5a6b7c")
    viewer, other = [account("viewer"), tv], [account("other-viewer"), tv]
    with recipe["client"] as client:
        recipe["turn_off"](other)
        on, revision = recipe["read_switch"](viewer)
        assert on

        recipe["turn_on"](viewer, revision)
        assert client.check(tv, "sale")
        assert not client.check(other, "sale")
