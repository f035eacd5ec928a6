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
from browser import ADA, FOLDER, HOSTILE, PATIENCE, PID, URL, Window, chromium, everybody_can_use, expect, serve
from cryptography.hazmat.primitives.asymmetric import ec

KEY = ec.generate_private_key(ec.SECP256R1())


class Issuer(BaseHTTPRequestHandler):
    """A code is the challenge that the browser came with, and who signed in."""

    def do_GET(self):
        address = urlsplit(self.path)
        if address.path == "/sign-in":
            self.answer("text/html", self.choices(dict(parse_qsl(address.query))))
        elif address.path == "/keys":
            key = jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True)
            self.answer("application/json", json.dumps({"keys": [{**key, "kid": "one"}]}))
        else:
            places = {"jwks_uri": "/keys", "authorization_endpoint": "/sign-in", "token_endpoint": "/token"}
            self.answer(
                "application/json",
                json.dumps({"issuer": ISSUER} | {name: ISSUER + path for name, path in places.items()}),
            )

    def choices(self, asked):
        answers = {who: {"code": f"{asked['code_challenge']} {who}"} for who in ("una", "stranger")}
        answers["cancel"] = {"error": "access_denied", "error_description": HOSTILE}
        back = {
            name: asked["redirect_uri"] + "?" + urlencode(it | {"state": asked["state"]})
            for name, it in answers.items()
        }
        return "".join(f'<p><a href="{html.escape(link)}">{name}</a>' for name, link in back.items())

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        challenge, who = form["code"].split()
        assert challenge == base64.urlsafe_b64encode(
            hashlib.sha256(form["code_verifier"].encode()).digest()
        ).decode().rstrip("=")
        claims = {"iss": ISSUER, "aud": "refrain", "sub": who, "exp": int(time.time()) + 600}
        self.answer(
            "application/json", json.dumps({"id_token": jwt.encode(claims, KEY, "ES256", headers={"kid": "one"})})
        )

    def answer(self, kind, text):
        self.send_response(200)
        self.send_header("content-type", kind)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


def tell_the_node():
    with open(FOLDER / "refrain.toml", "a") as settings:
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


def signing_on(window):
    page = window.page
    there = page.get_by_role("link", name="Sign in with localhost")
    until = time.monotonic() + PATIENCE / 1000
    while not there.count():
        assert time.monotonic() < until, "the node doesn't read its settings again"
        window.open("/person")
    everybody_can_use(window, "sign on")
    for choice, said in (("cancel", HOSTILE), ("stranger", "You can't sign in with that"), ("una", "Look somebody up")):
        there.click()
        page.get_by_role("link", name=choice).click()
        window.sees(said)
    window.look_up(ADA)
    window.press("Opt out of everything")
    (FOLDER / "receipt.json").write_bytes(window.download("Download the receipt"))
    window.open("/audit?principal=una")
    window.sees("Opted out of everything")
    window.press("Sign out")
    expect(there).to_be_visible()


ISSUER = f"http://localhost:{serve(Issuer)}"
tell_the_node()
with chromium() as browser:
    signing_on(Window(browser))
