"""Signs in to the console in Chromium, through the login form of a real Canaille server."""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from harness import ENVIRONMENT, TIMEOUT, binary, free_port, probe, run, running, wait_until
from joserfc.jwk import RSAKey
from playwright.sync_api import Browser, sync_playwright

CLIENT_ID, CLIENT_SECRET, PASSWORD = "console", "console-secret", "a long test password"
GROUPS = {"ada": "privacy-team", "grace": "sales-team"}
ADA = {"sub": "ada"}


class Provider:
    """A Canaille server with the users in `GROUPS`, and a client for a console at the address `console`."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.stack, self.config = stack, directory / "canaille.toml"
        self.address, self.console = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.url = f"http://{self.address}"
        self.redirect_url = f"http://{self.console}/console/signed-on"
        # Authlib rejects plain HTTP by default.
        env = ENVIRONMENT | {"CANAILLE_CONFIG": str(self.config), "AUTHLIB_INSECURE_TRANSPORT": "1"}
        self.options = {"cwd": directory, "env": env}
        self.replace_key()
        self.manage("install")
        for user, group in GROUPS.items():
            self.manage("create user", user_name=user, family_name=user, password=PASSWORD)
            self.manage("create group", display_name=group, members=user)
        self.manage(
            "create client --scope=openid --scope=profile --scope=groups",
            client_id=CLIENT_ID,
            client_secret=CLIENT_SECRET,
            client_name="Refrain",
            # Canaille skips the consent page for a client on loopback.
            client_uri=f"http://{self.console}",
            redirect_uris=self.redirect_url,
            grant_types="authorization_code",
            response_types="code",
            token_endpoint_auth_method="client_secret_basic",
        )
        self.manage(f"set client {CLIENT_ID}", audience=CLIENT_ID)

    def manage(self, command: str, **attributes: str) -> None:
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in attributes.items()]
        run("canaille", *command.split(), *flags, **self.options)

    def replace_key(self) -> None:
        self.key = RSAKey.generate_key(2048, auto_kid=True)
        self.config.write_text(
            f"""SECRET_KEY = "cookie-key"
            SERVER_NAME = "{self.address}"
            PREFERRED_URL_SCHEME = "http"
            CANAILLE_SQL.DATABASE_URI = "sqlite:///{self.config.with_suffix(".sqlite")}"
            CANAILLE_OIDC.ACTIVE_JWKS = [{inline_table(self.key.as_dict(private=True))}]
            """
        )

    def restart(self) -> None:
        self.stack.close()
        # The new session lets `running` kill the worker processes too.
        server = running("canaille", "run", "--bind", self.address, start_new_session=True, **self.options)
        self.stack.enter_context(server)
        wait_until(lambda: self.key.kid in probe(f"{self.url}/oauth/jwks.json")[1], "Canaille publishes its key")


def inline_table(values: dict[str, str]) -> str:
    return "{" + ", ".join(f'{name} = "{value}"' for name, value in values.items()) + "}"


@pytest.fixture(scope="module")
def provider(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Provider]:
    with ExitStack() as stack:
        provider = Provider(tmp_path_factory.mktemp("canaille"), stack)
        provider.restart()
        yield provider


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    executable = os.environ.get("TEST_CHROMIUM") or shutil.which("chromium")
    args = ["--no-sandbox", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=executable, args=args) as browser:
        yield browser


@contextmanager
def node(provider: Provider, directory: Path, claims: dict[str, str], audience: object = CLIENT_ID) -> Iterator[Path]:
    """Runs a node with one principal, which is matched by `claims`. Yields the path of the node's log."""
    config, secret, log = (directory / name for name in ("refrain.toml", "client-secret", "node.log"))
    secret.touch(0o600)
    secret.write_text(CLIENT_SECRET)
    config.write_text(
        f"""[[issuer]]
        url = "{provider.url}"
        audience = {json.dumps(audience)}
        redirect_url = "{provider.redirect_url}"
        client_secret_file = "{secret}"
        scopes = ["profile", "groups"]
        [[principal]]
        name = "operator"
        issuer = "{provider.url}"
        claims = {inline_table(claims)}
        grant = [{{ permissions = ["check", "audit"] }}]
        """
    )
    flags = ["--config", config, "--listen", provider.console, "--peer-listen", "127.0.0.1:0"]
    with running(binary(), "serve", "--end-with-parent", *flags, cwd=directory, log=log) as process:
        wait_until(lambda: process.poll() is not None or probe(f"http://{provider.console}/readyz")[0] == 200)
        assert process.poll() is None, log.read_text()
        yield log


def sign_in(browser: Browser, provider: Provider, user: str) -> str:
    """Makes one sign-in attempt in a new browser context, and returns the text of the resulting console page."""
    with browser.new_context() as context:
        context.set_default_timeout(TIMEOUT * 1000)
        page = context.new_page()
        page.goto(f"http://{provider.console}/console/person")
        page.get_by_role("link", name="Sign in with").click()
        for name, value in (("login", user), ("password", PASSWORD)):
            field = page.locator(f"input[name={name}]:visible")
            field.fill(value)
            field.press("Enter")
        page.wait_for_url(f"http://{provider.console}/**")
        page.get_by_role("button", name="Sign out").or_(page.get_by_role("alert")).first.wait_for()
        return page.inner_text("body")


def test_first_sign_in_after_key_rotation_succeeds(browser: Browser, provider: Provider, tmp_path: Path) -> None:
    with node(provider, tmp_path, ADA):
        assert "Look up a person" in sign_in(browser, provider, "ada")
        provider.replace_key()
        provider.restart()
        assert "Look up a person" in sign_in(browser, provider, "ada")


def test_group_mismatch_logs_claim_name_without_value(browser: Browser, provider: Provider, tmp_path: Path) -> None:
    # Canaille puts the same claims in the ID token and in UserInfo, so no claim can require the UserInfo request.
    with node(provider, tmp_path, {"groups": GROUPS["ada"]}) as log:
        assert "Look up a person" in sign_in(browser, provider, "ada")
        offset = len(log.read_text())
        assert "Sign-in failed" in sign_in(browser, provider, "grace")
        wait_until(lambda: "groups" in log.read_text()[offset:], "the log names the claim")
        assert not any(group in log.read_text() for group in GROUPS.values()), log.read_text()


def test_first_audience_in_list_is_client_id(browser: Browser, provider: Provider, tmp_path: Path) -> None:
    with node(provider, tmp_path, ADA, audience=[CLIENT_ID, "other"]):
        assert "Look up a person" in sign_in(browser, provider, "ada")
