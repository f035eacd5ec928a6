"""The pages for people in a real browser, with a company's site and mailer on the socket that is standard input."""

import base64
import hmac
import json
import os
import queue
import signal
import time
from http.server import BaseHTTPRequestHandler

from browser import ADA, FOLDER, HOSTILE, PID, URL, Window, call, chromium, email, expect, is_sound, serve

BOB = "bob@example.com"
told = queue.Queue()


def page_link(who, **wish):
    return call("POST", "/v1/default/page-links", {"identifiers": email(who), **wish})["path"]


def reason(who, purpose):
    return call("POST", "/v1/default/check", {"identifiers": email(who), "purpose": purpose})["reason"]


class Company(BaseHTTPRequestHandler):
    mailer_status = 503

    def do_POST(self):
        told.put((self.headers, self.rfile.read(int(self.headers["content-length"]))))
        self.send_response(self.mailer_status)
        self.end_headers()

    def do_GET(self):
        link = page_link(BOB, for_site=True)
        self.send_response(200)
        self.send_header("content-type", "text/html")
        self.end_headers()
        self.wfile.write(
            f"""<script src="{URL}/u/refrain.js" data-link="{link}"></script>
            <p data-refrain="sale" hidden>sold</p><p data-refrain="analytics" hidden>measured</p>
            <p data-refrain="personalization" hidden>fitted</p><p data-refrain="marketing.sms" hidden>texted</p>
            <iframe id="choices" src="{URL}{link}" height="600"></iframe>
            <iframe id="form" src="{URL}/u/form/do-not-sell" height="600"></iframe>
            <iframe id="own" src="{URL}{page_link(BOB)}"></iframe>""".encode()
        )

    def log_message(self, *_):
        pass


def from_a_mail(ada):
    path = call("POST", "/v1/default/links", {"identifiers": email(ADA), "purposes": ["marketing.email"]})["path"]
    ada.page.goto(URL + path)
    expect(ada.page.get_by_role("switch")).to_have_count(0)
    is_sound(ada, "a link in a mail")
    ada.press("Send me a link")
    ada.sees("Please try again")
    Company.mailer_status = 204
    ada.press("Try again")
    ada.sees("A link is on its way")
    assert reason(ADA, "marketing.email") == "default_allow", "asking for a link has opted her out"
    ada.page.goto(ada.page.url)
    ada.press("Unsubscribe")
    ada.sees("You are unsubscribed")
    ada.press("Send me a link")
    ada.sees("A link is on its way")
    assert told.qsize() == 2, "the mailer is told once, after the attempt that failed"
    headers, body = told.get()
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    mac = hmac.digest(base64.b64decode((FOLDER / "mailer.secret").read_text()), signed, "sha256")
    assert headers["webhook-signature"] == "v1," + base64.b64encode(mac).decode()
    data = json.loads(body)["data"]
    assert data["identifiers"] == call("POST", "/v1/default/tokens", {"identifiers": email(ADA)})["tokens"]
    assert data["path"] == path and ADA.encode() not in body


def her_choices(ada):
    ada.page.goto(URL + page_link(ADA))
    ada.picture("people")
    call("PUT", "/admin/v1/purposes/surveys", {"description": HOSTILE, "default_deny": True, "essential": False})
    ada.page.reload()
    ada.sees(HOSTILE)
    is_sound(ada, "her choices")
    mails = ada.page.get_by_role("switch", name="Marketing by e-mail")
    expect(mails).not_to_be_checked()
    mails.press("Space")
    expect(mails).to_be_checked()
    expect(mails).to_be_focused()
    assert reason(ADA, "marketing.email") == "opted_in"
    ada.press("Turn everything off")
    expect(ada.page.get_by_role("switch", checked=True)).to_have_count(0)
    receipt = ada.download("Download your receipt")
    (FOLDER / "receipt.json").write_bytes(receipt)
    ada.page.goto(ada.page.get_by_role("link", name="Verify a receipt").evaluate("it => it.href"))
    is_sound(ada, "verifying")
    for file, said in (
        (receipt.replace(b'"*"', b'"sale"'), "proves nothing"),
        (receipt, "Everything that is not essential"),
    ):
        ada.page.get_by_label("Your receipt").set_input_files(
            {"name": "receipt.json", "mimeType": "application/json", "buffer": file}
        )
        ada.press("Verify")
        ada.sees(said)


def in_her_language_without_script(browser):
    window = Window(browser, locale="de-AT", java_script_enabled=False)
    window.page.goto(URL + page_link(ADA))
    window.sees("Unser Newsletter")
    for language, switch, saved in (("Français", "par SMS", "Enregistré"), ("Español", "Llamadas", "Guardado")):
        window.page.get_by_role("link", name=language).click()
        window.page.get_by_role("switch", name=switch).click()
        window.sees(saved)
    window.page.goto(URL + page_link(ADA)[:-3])
    window.sees("Dieser Link funktioniert nicht")


def confirming(window):
    wish = {
        "identifiers": email("eve@example.com"),
        "preferences": {"surveys": "in"},
        "evidence": {"statement": "a form"},
        "confirm": True,
    }
    window.page.goto(URL + call("PATCH", "/v1/default/preferences", wish)["confirmation_path"])
    window.sees(HOSTILE)
    is_sound(window, "confirming")
    assert reason("eve@example.com", "surveys") == "unconfirmed"
    window.press("Yes, I want this")
    window.sees("You have agreed")
    assert reason("eve@example.com", "surveys") == "opted_in"


def too_late(window, link):
    deadline = time.monotonic() + 120
    while "This link has expired" not in window.page.goto(URL + link).text():
        assert time.monotonic() < deadline, "the link doesn't expire"
        window.page.wait_for_timeout(1_000)
    expect(window.page.get_by_role("switch")).to_have_count(0)
    is_sound(window, "an expired link")
    window.press("Turn everything off")
    window.sees("You are unsubscribed")
    assert reason("kim@example.com", "sale") == "opted_out"


def on_the_site(bob, site):
    page = bob.page
    page.goto(URL + "/u/form/do-not-sell")
    page.get_by_label("E-mail address").fill(HOSTILE)
    bob.press("Opt out")
    bob.sees("That is not an e-mail address")
    is_sound(bob, "an open form")
    page.goto(site)
    expect(page.locator("p:visible")).to_have_text(["sold", "measured", "fitted", "texted"])
    expect(page.frame_locator("#own").get_by_role("switch")).to_have_count(0)
    page.frame_locator("#form").get_by_label("E-mail address").fill(" Bob@Example.com")
    page.frame_locator("#form").get_by_role("button").click()
    expect(page.get_by_text("sold")).to_be_hidden()
    measuring = page.frame_locator("#choices").get_by_role("switch", name="Measuring")
    measuring.click()
    expect(measuring).to_be_disabled()
    expect(page.get_by_text("measured")).to_be_hidden()
    assert not page.evaluate("(window.taken = refrain.optOut('marketing'), refrain.allows('marketing.sms'))")
    page.evaluate("window.taken")
    assert reason(BOB, "marketing.sms") == "opted_out"
    expect(page.locator("p:visible")).to_have_text(["fitted"])
    os.kill(PID, signal.SIGKILL)
    expect(page.get_by_text("fitted")).to_be_hidden()


site = f"http://127.0.0.1:{serve(Company)}"
with chromium() as browser:
    window, short_lived = Window(browser), page_link("kim@example.com", minutes=1)
    from_a_mail(window)
    her_choices(window)
    assert all("status of" in it for it in window.complaints), window.complaints
    in_her_language_without_script(browser)
    confirming(window)
    too_late(window, short_lived)
    on_the_site(window, site)
