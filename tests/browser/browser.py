"""Shared setup for the browser tests. Run each test as:

    python tests/browser/NAME.py URL PID DIRECTORY [PICTURES]

URL is a node with the principals `ida` and `ole`, who have every permission, and `guest`, who may only check. Each
uses its name as its access token. PID is the node's process, which is killed at the end. DIRECTORY contains its
configuration and receives a receipt. PICTURES receives screenshots for the manual. To review the layout, set
`TEST_REVIEW_PICTURES` to a directory, which receives a screenshot of every checked page at each width.
"""

import contextlib
import faulthandler
import json
import os
import shutil
import socket
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from http.server import ThreadingHTTPServer
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

URL, PID, DIRECTORY = sys.argv[1], int(sys.argv[2]), Path(sys.argv[3])
PICTURES = sys.argv[4] if len(sys.argv) > 4 else None
ADA = "ada@example.com"
SCREENS = [("light", 1200), ("dark", 360)]
ALL_SCREENS = [*SCREENS, ("dark", 1200), ("light", 360)]
PAGES = [
    "",
    "/person",
    "/lists",
    "/reports",
    "/reports/compliance",
    "/services",
    "/connectors",
    "/anomalies",
    "/audit",
    "/approvals",
    "/overrides",
    "/purposes",
    "/namespaces",
    "/cluster",
]
# In milliseconds. The timeout is generous because other tests may be loading the machine.
TIMEOUT = 60_000
expect.set_options(timeout=TIMEOUT)
# Some Playwright calls have no timeout.
faulthandler.dump_traceback_later(900, exit=True)
# XSS payload for every free-text field.
XSS_PAYLOAD = "<img src=x onerror=window.ran=1><script>window.ran=1</script>"
# Lists the leaf elements that overflow the right edge of the viewport.
TOO_WIDE = """
    document.documentElement.scrollWidth > innerWidth
        ? [...document.querySelectorAll('main *')]
            .filter(element => !element.children.length && element.getBoundingClientRect().right > innerWidth)
            .map(element => element.outerHTML.slice(0, 200)).join()
        : ''
"""


class Window:
    """A browser window with its own session."""

    def __init__(self, browser, token=None, **options):
        self.context = browser.new_context(viewport={"width": 1200, "height": 860}, **options)
        self.page = self.context.new_page()
        self.page.set_default_timeout(TIMEOUT)
        self.errors = []
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("console", lambda message: message.type == "error" and self.errors.append(message.text))
        self.page.on("request", self.check_same_origin)
        if token:
            self.open("/person")
            self.page.get_by_label("Access token").fill(token)
            self.press("Sign in")
            expect(self.page.get_by_role("navigation")).to_be_visible()
            self.errors.clear()

    def check_same_origin(self, request):
        if not request.url.startswith((URL, "data:")):
            self.errors.append("request to another host: " + request.url)

    def open(self, path):
        self.page.goto(URL + "/console" + path)

    def press(self, name):
        self.page.get_by_role("button", name=name, exact=True).first.click()

    def look_up(self, person, namespace=None):
        self.open("/person")
        if namespace:
            self.page.get_by_role("combobox", name="Namespace").select_option(namespace)
        self.page.get_by_label("Email, phone number or account ID").fill(person)
        self.press("Look up")
        expect(self.page.get_by_role("heading", name=person)).to_be_visible()

    def opt_out(self, button="Opt out of all"):
        self.page.get_by_label("Received by").select_option(label="Email")
        self.press(button)

    def timeline(self, text):
        return self.page.locator(".timeline li", has_text=text)

    def choose_file(self, section, text):
        form = self.page.get_by_role("region", name=section)
        form.locator("[name=purpose]").select_option("marketing.email")
        form.get_by_label("Choose a file or drag it here").set_input_files(
            {"name": "people.csv", "mimeType": "text/csv", "buffer": text.encode()}
        )

    def expect_text(self, text):
        expect(self.page.locator("main")).to_contain_text(text)

    def download(self, name, role="link"):
        with self.page.expect_download() as saved:
            self.page.get_by_role(role, name=name).first.click()
        return saved.value.path().read_bytes()

    def screenshot(self, name):
        if PICTURES:
            self.page.screenshot(path=f"{PICTURES}/{name}.png")


def assert_accessible(window, label):
    found = Axe().run(window.page, options={"rules": {"target-size": {"enabled": True}}, "resultTypes": ["violations"]})
    serious = [
        violation for violation in found.response["violations"] if violation["impact"] in ("serious", "critical")
    ]
    for violation in serious:
        print(label, violation["id"], [node["target"] for node in violation["nodes"]][:3], violation["help"])
    assert not serious, label


def check_page(window, label, screens=SCREENS):
    """Checks at desktop and phone size that the page is accessible, fits, is small and ran no injected script."""
    page = window.page
    size = page.evaluate("performance.getEntriesByType('navigation')[0].transferSize")
    assert size < 100_000
    for scheme, width in reversed(screens):
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        page.set_viewport_size({"width": width, "height": 860})
        if review := os.environ.get("TEST_REVIEW_PICTURES"):
            page.screenshot(path=f"{review}/{label.replace('/', '_')}-{scheme}-{width}.png", full_page=True)
        assert_accessible(window, f"{label} {scheme}")
        wide = page.evaluate(TOO_WIDE)
        assert not wide, f"{label} is wider than a {width} px viewport: {wide}"
    assert not page.locator("main img[src=x], main script").count(), f"{label} rendered user input as HTML"
    paints = sorted(first_paint(page) for _ in range(int(os.environ.get("TEST_PAINTS", 0))))
    if paints:
        print(
            f"{label}: {size} bytes, first paint after {paints[len(paints) // 2]:.0f} ms "
            f"({paints[0]:.0f} to {paints[-1]:.0f})"
        )


def first_paint(page):
    """Waits for the browser to settle, reloads the page, and returns the time to first paint in milliseconds."""
    page.wait_for_timeout(400)
    page.reload()
    return page.evaluate(
        "new Promise(resolve => new PerformanceObserver(list => resolve(list.getEntries()[0].startTime))"
        ".observe({type: 'paint', buffered: true}))"
    )


def call(method, path, body=None):
    headers = {"authorization": "Bearer ida", "content-type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(URL + path, data, headers, method=method)
    with urllib.request.urlopen(request, timeout=TIMEOUT / 1000) as response:
        return json.load(response)


def email(address):
    return [{"type": "email", "value": address}]


def report_email(service, after=0, decision_id=""):
    """Reports that a service sent an email to Ada, `after` seconds from now."""
    at = (datetime.now(UTC) + timedelta(seconds=after)).isoformat()
    mail = {"identifiers": email(ADA), "purpose": "marketing.email", "processed_at": at, "decision_id": decision_id}
    call("POST", "/v1/default/processing", {"service": service, "reports": [mail]})


def send_allowed_email():
    check = {"identifiers": email(ADA), "purpose": "marketing.email", "service": "newsletter"}
    report_email("newsletter", decision_id=call("POST", "/v1/default/check", check)["decision_id"])


def serve(handler):
    """Starts an HTTP server on the listening socket passed as standard input, and returns its port."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler, bind_and_activate=False)
    server.socket = socket.socket(fileno=0)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.socket.getsockname()[1]


@contextlib.contextmanager
def chromium():
    with sync_playwright() as playwright:
        executable = os.environ.get("TEST_CHROMIUM") or shutil.which("chromium")
        with playwright.chromium.launch(executable_path=executable, args=["--no-sandbox"]) as browser:
            yield browser


def reload_until(window: Window, condition: Callable[[str], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition(window.page.reload().text()):
        assert time.monotonic() < deadline, "the page did not change as expected"
        window.page.wait_for_timeout(250)
