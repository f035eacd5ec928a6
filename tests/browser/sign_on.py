"""SSO login in a real browser. The issuer listens on the socket on standard input, cross-site from the node."""

import base64
import hashlib
import html
import json
import os
import signal
import time
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from browser import ADA, DIRECTORY, PID, TIMEOUT, URL, XSS_PAYLOAD, Window, assert_accessible, chromium, expect, serve
from cryptography.hazmat.primitives.asymmetric import ec

KEY = ec.generate_private_key(ec.SECP256R1())


class Issuer(BaseHTTPRequestHandler):
    """A mock OIDC issuer. Its authorization code contains the PKCE challenge, the nonce and the user name."""

    def do_GET(self):
        address = urlsplit(self.path)
        if address.path == "/sign-in":
            self.respond("text/html", self.choices(dict(parse_qsl(address.query))))
        elif address.path == "/keys":
            key = jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True)
            self.respond("application/json", json.dumps({"keys": [{**key, "kid": "one"}]}))
        else:
            endpoints = {"jwks_uri": "/keys", "authorization_endpoint": "/sign-in", "token_endpoint": "/token"}
            self.respond(
                "application/json",
                json.dumps({"issuer": ISSUER} | {name: ISSUER + path for name, path in endpoints.items()}),
            )

    def choices(self, query):
        login = f"{query['code_challenge']} {query['nonce']}"
        responses = {person: {"code": f"{login} {person}"} for person in ("una", "stranger")}
        responses["cancel"] = {"error": "access_denied", "error_description": XSS_PAYLOAD}
        redirects = {
            name: query["redirect_uri"] + "?" + urlencode(params | {"state": query["state"]})
            for name, params in responses.items()
        }
        return "".join(f'<p><a href="{html.escape(link)}">{name}</a>' for name, link in redirects.items())

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        challenge, nonce, person = form["code"].split()
        assert challenge == base64.urlsafe_b64encode(
            hashlib.sha256(form["code_verifier"].encode()).digest()
        ).decode().rstrip("=")
        claims = {"iss": ISSUER, "aud": "refrain", "sub": person, "nonce": nonce, "exp": int(time.time()) + 600}
        self.respond(
            "application/json", json.dumps({"id_token": jwt.encode(claims, KEY, "ES256", headers={"kid": "one"})})
        )

    def respond(self, kind, text):
        self.send_response(200)
        self.send_header("content-type", kind)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


def configure_issuer():
    with open(DIRECTORY / "refrain.toml", "a") as settings:
        settings.write(
            f"""[[issuer]]
            url = "{ISSUER}"
            audience = "refrain"
            redirect_url = "{URL}/console/signed-on"
            [[principal]]
            name = "una"
            issuer = "{ISSUER}"
            claims = {{ sub = "una" }}
            [[principal.grant]]
            permissions = ["check", "opt_out", "audit"]
            """
        )
    os.kill(PID, signal.SIGHUP)


def sso_login(window):
    page = window.page
    sso_link = page.get_by_role("link", name="Sign in with localhost")
    deadline = time.monotonic() + TIMEOUT / 1000
    while not sso_link.count():
        assert time.monotonic() < deadline, "the node did not reload its configuration"
        window.open("/person")
    assert_accessible(window, "SSO login")
    for choice, expected in (("cancel", XSS_PAYLOAD), ("stranger", "Sign-in failed"), ("una", "Look up a person")):
        sso_link.click()
        page.get_by_role("link", name=choice).click()
        window.expect_text(expected)
    window.look_up(ADA)
    window.opt_out()
    (DIRECTORY / "receipt.json").write_bytes(window.download("Download the receipt"))
    window.open("/audit?principal=una")
    window.expect_text("Opted out of all purposes")
    window.press("Sign out")
    expect(sso_link).to_be_visible()


ISSUER = f"http://localhost:{serve(Issuer)}"
configure_issuer()
with chromium() as browser:
    sso_login(Window(browser))
