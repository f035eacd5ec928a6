"""Browser tests for the preference center. A mock site and mailer listen on the socket passed as standard input."""

import base64
import hashlib
import hmac
import json
import os
import queue
import signal
import time
from http.server import BaseHTTPRequestHandler

from browser import (
    ADA,
    DIRECTORY,
    PID,
    URL,
    XSS_PAYLOAD,
    Window,
    call,
    check_page,
    chromium,
    email,
    expect,
    reload_until,
    serve,
)

BOB = "bob@example.com"
webhooks = queue.Queue()


def page_link(person, **body):
    return call("POST", "/v1/default/page-links", {"identifiers": email(person), **body})["path"]


def reason(person, purpose):
    return call("POST", "/v1/default/check", {"identifiers": email(person), "purpose": purpose})["reason"]


class Company(BaseHTTPRequestHandler):
    mailer_status = 503

    def do_POST(self):
        webhooks.put((self.headers, self.rfile.read(int(self.headers["content-length"]))))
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


def unsubscribe_link(ada):
    path = call("POST", "/v1/default/links", {"identifiers": email(ADA), "purposes": ["marketing.email"]})["path"]
    ada.page.goto(URL + path)
    expect(ada.page.get_by_role("switch")).to_have_count(0)
    check_page(ada, "unsubscribe page")
    ada.press("Send me a link")
    ada.expect_text("Please try again")
    Company.mailer_status = 204
    ada.press("Try again")
    ada.expect_text("A link is on its way")
    assert reason(ADA, "marketing.email") == "default_allow", "requesting a link must not opt the person out"
    ada.page.goto(ada.page.url)
    ada.press("Unsubscribe")
    ada.expect_text("You are unsubscribed")
    ada.press("Send me a link")
    ada.expect_text("A link is on its way")
    assert webhooks.qsize() == 2, "expected one failed webhook call and one successful call"
    headers, body = webhooks.get()
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    mac = hmac.digest(base64.b64decode((DIRECTORY / "mailer.secret").read_text()), signed, "sha256")
    assert headers["webhook-signature"] == "v1," + base64.b64encode(mac).decode()
    data = json.loads(body)["data"]
    assert data["identifiers"] == call("POST", "/v1/default/tokens", {"identifiers": email(ADA)})["tokens"]
    assert data["path"] == path and ADA.encode() not in body


def preference_center(ada):
    ada.page.goto(URL + page_link(ADA))
    ada.screenshot("people")
    call("PUT", "/admin/v1/purposes/surveys", {"description": XSS_PAYLOAD, "default_deny": True, "essential": False})
    ada.page.reload()
    ada.expect_text(XSS_PAYLOAD)
    check_page(ada, "preference center")
    email_switch = ada.page.get_by_role("switch", name="Weekly newsletter")
    expect(email_switch).to_contain_text("Newsletters and offers by email.")
    expect(email_switch).not_to_be_checked()
    email_switch.press("Space")
    expect(email_switch).to_be_checked()
    expect(email_switch).to_be_focused()
    assert reason(ADA, "marketing.email") == "opted_in"
    ada.press("Turn everything off")
    expect(ada.page.get_by_role("switch", checked=True)).to_have_count(0)
    receipt = ada.download("Download your receipt")
    (DIRECTORY / "receipt.json").write_bytes(receipt)
    ada.page.goto(ada.page.get_by_role("link", name="Verify a receipt").evaluate("link => link.href"))
    check_page(ada, "verifying")
    for file, expected in (
        (receipt.replace(b'"*"', b'"sale"'), "could not be verified"),
        (receipt, "All non-essential purposes"),
    ):
        ada.page.get_by_label("Your receipt").set_input_files(
            {"name": "receipt.json", "mimeType": "application/json", "buffer": file}
        )
        ada.press("Verify")
        ada.expect_text(expected)


def localized_without_script(browser):
    window = Window(browser, locale="de-AT", java_script_enabled=False)
    window.page.goto(URL + page_link(ADA))
    window.expect_text("Unser Newsletter")
    for language, switch, saved in (("Français", "par SMS", "Enregistré"), ("Español", "Llamadas", "Guardado")):
        window.page.get_by_role("link", name=language).click()
        window.page.get_by_role("switch", name=switch).click()
        window.expect_text(saved)
    window.page.goto(URL + page_link(ADA)[:-3])
    window.expect_text("Dieser Link funktioniert nicht")


def double_opt_in(window):
    body = {
        "identifiers": email("eve@example.com"),
        "preferences": {"surveys": "in"},
        "evidence": {"statement": "a form"},
        "confirm": True,
    }
    window.page.goto(URL + call("PATCH", "/v1/default/preferences", body)["confirmation_path"])
    window.expect_text(XSS_PAYLOAD)
    check_page(window, "confirming")
    assert reason("eve@example.com", "surveys") == "unconfirmed"
    window.press("Yes, I agree")
    window.expect_text("You have agreed")
    assert reason("eve@example.com", "surveys") == "opted_in"


def preview(browser, anonymous, ida):
    with (DIRECTORY / "refrain.toml").open("a") as file:
        file.write(
            f'[[principal]]\nname = "outlet"\ntoken_sha256 = "{hashlib.sha256(b"outlet").hexdigest()}"\n'
            '[[principal.grant]]\npermissions = ["check"]\nnamespaces = ["outlet"]\n'
        )
    call("PUT", "/admin/v1/namespaces/outlet", {})
    weekly = {"description": "Every Friday.", "default_deny": True, "essential": False}
    call("PUT", "/admin/v1/purposes/marketing.email.recipes", weekly)
    pages = DIRECTORY / "pages.toml"
    shown = '[shown]\noutlet = ["marketing", "marketing.sms", "marketing.email", "analytics", "sael"]\noutlte = []\n'
    pages.write_text(pages.read_text() + shown)
    ida.open("/namespaces")
    reload_until(ida, lambda html: "sael" in html)
    ida.expect_text("shown.outlet: unknown purpose sael")
    ida.expect_text("unknown namespace outlte")
    check_page(ida, "namespaces")
    ida.page.get_by_role("link", name="Preview the preference center of outlet").click()
    ida.expect_text("Example Outlet")
    titles = ida.page.locator(".switches :is(h2, strong)")
    expect(titles).to_have_text(["Marketing", "Marketing texts", "Weekly newsletter", "Recipes", "Analytics"])
    marketing, texts, newsletter, recipes, analytics = (title.bounding_box()["x"] for title in titles.all())
    assert marketing == analytics < texts == newsletter < recipes
    expect(ida.page.get_by_role("switch", checked=False)).to_contain_text("Recipes")
    expect(ida.page.locator("form")).to_have_count(0)
    check_page(ida, "preview")
    ida.page.get_by_role("link", name="Deutsch").click()
    ida.expect_text("Unser Newsletter")
    call("POST", "/admin/v1/purposes/marketing.email/rename", {"new_name": "marketing.mail"})
    path = call("POST", "/v1/outlet/page-links", {"identifiers": email(ADA)})["path"]
    assert "Unser Newsletter" in anonymous.page.goto(URL + path + "?lang=de").text()
    assert "All non-essential purposes" not in anonymous.page.goto(URL + path).text()
    anonymous.expect_text("Weekly newsletter")
    anonymous.press("Turn everything off")
    anonymous.expect_text("All non-essential purposes")
    outlet = Window(browser, "outlet")
    for window, namespace, status in ((outlet, "outlet", 200), (outlet, "default", 403), (ida, "outlte", 404)):
        assert window.page.goto(f"{URL}/console/namespaces/{namespace}/preview").status == status, namespace
    anonymous.open("/namespaces/outlet/preview")
    expect(anonymous.page.get_by_label("Access token")).to_be_visible()


def reloaded_pages(window, ida):
    def get(path):
        return window.context.request.get(URL + path, headers={"authorization": "Bearer ida"}).text()

    def swap(name, version, text):
        """Replaces a file through a symlink, as Kubernetes does."""
        (DIRECTORY / version).write_text(text)
        (DIRECTORY / "link").symlink_to(version)
        (DIRECTORY / "link").replace(DIRECTORY / name)

    window.page.goto(URL + "/u/")
    window.expect_text("Manage your privacy choices")
    check_page(window, "page without a link")
    logo = (DIRECTORY / "logo.svg").read_text() + "<!-- new -->"
    swap("logo.svg", "new-logo", logo)
    reload_until(window, lambda html: base64.b64encode(logo.encode()).decode() in html)
    valid = (DIRECTORY / "pages.toml").read_text()
    swap("pages.toml", "invalid", valid.replace("[mailer]", "[mailer]\nkey = 's3cr3t'"))
    reload_until(window, lambda _: "refrain_config_refused 1" in get("/metrics"))
    status = ida.page.goto(URL + "/console/cluster").text()
    assert "unknown field" in status and "s3cr3t" not in status
    swap("pages.toml", "empty", "")
    reload_until(ida, lambda html: "the file is empty" in html)
    assert "Example Shop" in get("/u/") and "Cookie settings" not in get("/u/refrain.js")
    swap("pages.toml", "valid", valid.replace("[texts.en]", '[texts.en]\nsite_button = "Cookie settings"'))
    reload_until(window, lambda _: "refrain_config_refused 0" in get("/metrics"))
    assert "Cookie settings" in get("/u/refrain.js")


def expired_link(window, link):
    deadline = time.monotonic() + 120
    while "This link has expired" not in window.page.goto(URL + link).text():
        assert time.monotonic() < deadline, "the link did not expire"
        window.page.wait_for_timeout(1_000)
    expect(window.page.get_by_role("switch")).to_have_count(0)
    check_page(window, "an expired link")
    window.press("Turn everything off")
    window.expect_text("You have opted out")
    assert reason("kim@example.com", "sale") == "opted_out"


def embedded_in_site(bob, site):
    page = bob.page
    page.goto(URL + "/u/form/do-not-sell")
    page.get_by_label("Email address").fill(XSS_PAYLOAD)
    bob.press("Opt out")
    bob.expect_text("Please enter a valid email address")
    check_page(bob, "an open form")
    page.goto(site)
    expect(page.locator("p:visible")).to_have_text(["sold", "measured", "fitted", "texted"])
    expect(page.frame_locator("#own").get_by_role("switch")).to_have_count(0)
    form = page.frame_locator("#form")
    form.locator("#browser").click()
    expect(page.get_by_text("sold")).to_be_hidden()
    form.get_by_label("Email address").fill(" Robert@Example.com")
    form.locator("#address").get_by_role("button").click()
    expect(form.get_by_role("heading")).to_have_text("You have opted out")
    assert reason(BOB, "sale") == reason("robert@example.com", "sale") == "opted_out"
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
    unsubscribe_link(window)
    preference_center(window)
    assert all("status of" in error for error in window.errors), window.errors
    localized_without_script(browser)
    double_opt_in(window)
    ida = Window(browser, "ida")
    preview(browser, window, ida)
    reloaded_pages(window, ida)
    expired_link(window, short_lived)
    embedded_in_site(window, site)
