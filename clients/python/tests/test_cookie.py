import asyncio
import json
from typing import Any

import pytest
from harness import ROOT
from stand_in import MockNode, responding_with
from support import new_client, random_person

from refrain import Denied, cookie_denies
from refrain.v1.decision_pb2 import CheckResponse


@pytest.mark.parametrize("vector", json.loads((ROOT / "tests/browser/cookies.json").read_text()))
def test_cookie_matches_shared_vectors(vector: dict[str, Any]) -> None:
    for purpose in vector["allowed"] + vector["denied"]:
        denied = purpose in vector["denied"]
        assert cookie_denies(vector["cookie"], purpose, signed_in=True) == denied
        assert cookie_denies(vector["cookie"], purpose) == (denied or purpose in vector.get("denied_if_anonymous", []))


def test_oversized_cookie_denies_every_purpose() -> None:
    denials = [cookie_denies("refrain_choices=" + "1~a-b-".ljust(size, "0"), "sale") for size in (4096, 4097)]
    assert denials == [False, True]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("decision", "reason", "value", "expected"),
    [
        ("ALLOW", "DEFAULT_ALLOW", "1~sale-b-5", "BROWSER_OPT_OUT"),
        ("ALLOW", "DEFAULT_ALLOW", "1~sharing-b-5", "ran"),
        ("ALLOW", "DEFAULT_ALLOW", None, "ran"),
        ("ALLOW", "OPTED_IN", "1~sale-a-5~sale-c-6", "ran"),
        ("ALLOW", "ESSENTIAL", "1~*-b-5", "ran"),
        ("DENY", "OPTED_OUT", "1~sale-i-5", "OPTED_OUT"),
        ("DENY", "OPTED_OUT", "1~sale-b-5", "OPTED_OUT"),
    ],
)
def test_guard_applies_cookie_only_to_nonessential_allow(
    stand_in: MockNode, is_async: bool, decision: str, reason: str, value: str | None, expected: str
) -> None:
    async def view(_: object) -> str:
        return "ran"

    stand_in.respond = responding_with(CheckResponse(decision=f"DECISION_{decision}", reason=f"REASON_{reason}"))
    headers = value and ["a=b", f"refrain_choices={value}"]
    with new_client(stand_in.address) as client:
        guard = client.requires("sale", lambda _: random_person(), cookie=lambda headers: headers)
        try:
            result = asyncio.run(guard(view)(headers)) if is_async else guard(lambda _: "ran")(headers)
        except Denied as denial:
            result = denial.reason
    assert result == expected


def test_parsed_cookies_are_rejected() -> None:
    with pytest.raises(TypeError, match="raw Cookie header"):
        cookie_denies({"refrain_choices": "1~sale-b-5"}, "sale")
