import hashlib
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import Node, binary, run
from support import TIMEOUT, new_client, random_person

import refrain
from refrain import Client, Error, Identifier, account, email

TOKEN = "secret" * 8


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    directory = tmp_path_factory.mktemp("secured")
    for name in ("127.0.0.1", "mailer"):
        run(binary(), "cert", "--folder", directory, name)
    (directory / "node.toml").write_text(f"""
        tls_cert = "{directory}/127.0.0.1.pem"
        tls_client_ca = "{directory}/ca.pem"
        [[principal]]
        name = "mailer"
        certificate = ["mailer"]
        token_sha256 = "{hashlib.sha256(TOKEN.encode()).hexdigest()}"
        [[principal.grant]]
        permissions = ["check", "opt_out"]
    """)
    with Node(directory, "--config", directory / "node.toml") as node:
        yield f"https://{node.address}", directory


def test_token_file_is_reloaded(secured: tuple[str, Path]) -> None:
    address, directory = secured
    (directory / "token").write_text(f"{TOKEN}\n")
    with new_client(address, ca_file=directory / "ca.pem", token_file=directory / "token") as client:
        permit = client.permit(random_person(), "sale")
        (directory / "next").write_text("wrong")
        (directory / "next").replace(directory / "token")
        assert permit.wait(TIMEOUT).reason == "UNAUTHENTICATED"


def test_permit_ends_without_watch_permission(secured: tuple[str, Path]) -> None:
    address, directory = secured
    with new_client(address, ca_file=directory / "ca.pem", cert_file=directory / "mailer.pem") as client:
        permit = client.permit(ada := random_person(), "sale")
        with pytest.raises(Error, match="PERMISSION_DENIED"):
            client.watch()
        client.opt_out(ada, "sale")
        assert permit.wait(TIMEOUT).reason == "OPTED_OUT"


def test_certificate_from_unknown_ca_is_rejected(secured: tuple[str, Path]) -> None:
    with Client(secured[0], token=TOKEN, deadline=0.5) as client:
        assert client.check(random_person(), "sale").reason == "CONNECTION_FAILED"


def test_watch_names_tls_mismatch(secured: tuple[str, Path], node: Node) -> None:
    mismatches = {secured[0].replace("https", "http"): "requires TLS", f"https://{node.address}": "not use TLS"}
    for address, message in mismatches.items():
        with Client(address, deadline=1) as client, pytest.raises(Error, match=message):
            client.watch()


def test_logs_and_reprs_omit_identifiers_and_tokens(
    secured: tuple[str, Path], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    people = [email("secret"), refrain.phone("secret"), Identifier("secret@x", "email"), account("secret")]
    with new_client(secured[0], ca_file=secured[1] / "ca.pem", token=TOKEN) as client:
        decisions = [client.check(person, "sale") for person in people]
        output = [
            people,
            decisions,
            [decision.error for decision in decisions],
            vars(client),
            client.permit(people[-1], "sale"),
        ]
    assert "secret" not in f"{output} {caplog.text}"


@pytest.mark.parametrize(
    "settings",
    [{"endpoints": []}, {"endpoints": "no port"}, {"deadline": float("nan")}, {"token": ""}, {"ca_file": "ca.pem"}],
)
def test_invalid_settings_are_rejected_on_construction(settings: dict[str, Any], dead: str) -> None:
    with pytest.raises(Error, match="SETTING_INVALID"):
        Client(**{"endpoints": dead, **settings})
