import hashlib
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support import PATIENCE, command, patient, serve, somebody

import refrain
from refrain import Client, Error, Identifier, account, email

TOKEN = "secret" * 8


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    folder = tmp_path_factory.mktemp("secured")
    for name in ("127.0.0.1", "mailer"):
        command("cert", "--folder", str(folder), name)
    (folder / "node.toml").write_text(f"""
        tls_cert = "{folder}/127.0.0.1.pem"
        tls_client_ca = "{folder}/ca.pem"
        [[principal]]
        name = "mailer"
        certificate = ["mailer"]
        token_sha256 = "{hashlib.sha256(TOKEN.encode()).hexdigest()}"
        [[principal.grant]]
        permissions = ["check", "opt_out"]
    """)
    with serve(folder, "--config", str(folder / "node.toml")) as node:
        yield f"https://{node.address}", folder


def test_a_replaced_token_counts(secured: tuple[str, Path]) -> None:
    address, folder = secured
    (folder / "token").write_text(f"{TOKEN}\n")
    with patient(address, ca_file=folder / "ca.pem", token_file=folder / "token") as client:
        permit = client.permit(somebody(), "sale")
        (folder / "next").write_text("wrong")
        (folder / "next").replace(folder / "token")
        assert permit.wait(PATIENCE).reason == "UNAUTHENTICATED"


def test_a_permit_ends_without_the_permission_to_watch(secured: tuple[str, Path]) -> None:
    address, folder = secured
    with patient(address, ca_file=folder / "ca.pem", cert_file=folder / "mailer.pem") as client:
        permit = client.permit(ada := somebody(), "sale")
        with pytest.raises(Error, match="PERMISSION_DENIED"):
            client.watch()
        client.opt_out(ada, "sale")
        assert permit.wait(PATIENCE).reason == "OPTED_OUT"


def test_a_node_of_an_unknown_authority_is_not_asked(secured: tuple[str, Path]) -> None:
    with Client(secured[0], token=TOKEN, deadline=0.5) as client:
        assert client.check(somebody(), "sale").reason == "CONNECTION_FAILED"


def test_no_identifier_or_token_is_shown(secured: tuple[str, Path], caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    people = [email("secret"), refrain.phone("secret"), Identifier("secret@x", "email"), account("secret")]
    with patient(secured[0], ca_file=secured[1] / "ca.pem", token=TOKEN) as client:
        decisions = [client.check(it, "sale") for it in people]
        shown = [people, decisions, [it.error for it in decisions], vars(client), client.permit(people[-1], "sale")]
    assert "secret" not in f"{shown} {caplog.text}"


@pytest.mark.parametrize(
    "settings",
    [{"endpoints": []}, {"endpoints": "no port"}, {"deadline": float("nan")}, {"token": ""}, {"ca_file": "ca.pem"}],
)
def test_bad_settings_are_refused_at_once(settings: dict[str, Any], dead: str) -> None:
    with pytest.raises(Error, match="SETTING_INVALID"):
        Client(**{"endpoints": dead, **settings})
