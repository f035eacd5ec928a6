import math
from typing import Any

import pytest
from support import random_person

from refrain import Client


def test_unknown_purpose_is_logged_once(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    client.opt_out(ada := random_person(), "sale")
    for purpose in ("sale", "analytics", "marketing.emial", "marketing.emial"):
        client.check(ada, purpose)
    client.check_many([ada] * 50, "sael")
    single, batch = caplog.messages
    assert "marketing.emial" in single and "PURPOSE_UNKNOWN" in single and "sael" in batch


def test_log_is_bounded_until_next_window(
    client: Client, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    for index in range(30):
        client.check(random_person(), f"unknown{index}")
    assert len(caplog.messages) == 20
    monkeypatch.setattr("refrain._failure_log.monotonic", lambda: math.inf)
    client.check(random_person(), "unknown0")
    assert len(caplog.messages) == 21


@pytest.mark.parametrize(("person", "purpose"), [("sale", "secret"), (random_person(), "secret@example.com")])
def test_identifier_passed_as_purpose_is_not_logged(
    person: Any, purpose: str, client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    assert not client.check(person, purpose)
    assert caplog.messages and "secret" not in caplog.text
