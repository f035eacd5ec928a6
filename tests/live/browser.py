"""What the tests in a real browser share. Each is run as

    python tests/live/NAME.py URL PID FOLDER [PICTURES]

URL is a node with the principals `ida` and `ole`, who have every permission, and `guest`, who may only check. Each
uses its name as its access token. PID is the node's process, which is killed at the end. FOLDER contains its
configuration and receives a receipt. PICTURES receives screenshots for the manual.
"""

import contextlib
import json
import os
import shutil
import socket
import sys
import threading
import urllib.request
from http.server import ThreadingHTTPServer
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

URL, PID, FOLDER = sys.argv[1], int(sys.argv[2]), Path(sys.argv[3])
PICTURES = sys.argv[4] if len(sys.argv) > 4 else None
ADA = "ada@example.com"
SCREENS = [("light", 1200), ("dark", 360)]
# Milliseconds. Other tests may keep the machine busy.
PATIENCE = 60_000
expect.set_options(timeout=PATIENCE)
# What somebody may write wherever there is a field.
HOSTILE = "<img src=x onerror=window.ran=1><script>window.ran=1</script>"
# The innermost elements that end to the right of the window.
TOO_WIDE = """
    document.documentElement.scrollWidth > innerWidth
        ? [...document.querySelectorAll('main *')]
            .filter(it => !it.children.length && it.getBoundingClientRect().right > innerWidth)
            .map(it => it.outerHTML.slice(0, 200)).join()
        : ''
"""


class Window:
    """A window of its own, with its own session."""

    def __init__(self, browser, token=None, **options):
        self.context = browser.new_context(viewport={"width": 1200, "height": 860}, **options)
        self.page = self.context.new_page()
        self.page.set_default_timeout(PATIENCE)
        self.complaints = []
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("console", lambda said: said.type == "error" and self.complaints.append(said.text))
        self.page.on("request", self.stays_here)
        if token:
            self.open("/person")
            self.page.get_by_label("Access token").fill(token)
            self.press("Sign in")
            expect(self.page.get_by_role("navigation")).to_be_visible()
            self.complaints.clear()

    def stays_here(self, request):
        if not request.url.startswith((URL, "data:")):
            self.complaints.append("asks another host: " + request.url)

    def open(self, path):
        self.page.goto(URL + "/console" + path)

    def press(self, name):
        self.page.get_by_role("button", name=name, exact=True).first.click()

    def look_up(self, who):
        self.open("/person")
        self.page.get_by_label("Address, number or account").fill(who)
        self.press("Look up")
        expect(self.page.get_by_role("heading", name=who)).to_be_visible()

    def sees(self, text):
        expect(self.page.locator("main")).to_contain_text(text)

    def download(self, name, role="link"):
        with self.page.expect_download() as saved:
            self.page.get_by_role(role, name=name).first.click()
        return saved.value.path().read_bytes()

    def picture(self, name):
        if PICTURES:
            self.page.screenshot(path=f"{PICTURES}/{name}.png")


def everybody_can_use(window, where):
    found = Axe().run(window.page, options={"rules": {"target-size": {"enabled": True}}, "resultTypes": ["violations"]})
    grave = [it for it in found.response["violations"] if it["impact"] in ("serious", "critical")]
    for it in grave:
        print(where, it["id"], [node["target"] for node in it["nodes"]][:3], it["help"])
    assert not grave, where


def is_sound(window, where):
    """Checks at desktop and phone size that the page is accessible, fits, is small and ran no injected script."""
    page = window.page
    size = page.evaluate("performance.getEntriesByType('navigation')[0].transferSize")
    assert size < 100_000
    for scheme, width in reversed(SCREENS):
        page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        page.set_viewport_size({"width": width, "height": 860})
        everybody_can_use(window, f"{where} {scheme}")
        wide = page.evaluate(TOO_WIDE)
        assert not wide, f"{where} is wider than a screen of {width}: {wide}"
    assert not page.locator("main img[src=x], main script").count(), f"{where} has made HTML of what a user wrote"
    paints = sorted(first_paint(page) for _ in range(int(os.environ.get("TEST_PAINTS", 0))))
    if paints:
        print(
            f"{where}: {size} bytes, first paint after {paints[len(paints) // 2]:.0f} ms "
            f"({paints[0]:.0f} to {paints[-1]:.0f})"
        )


def first_paint(page):
    """Milliseconds from a reload, once the browser has come to rest."""
    page.wait_for_timeout(400)
    page.reload()
    return page.evaluate(
        "new Promise(resolve => new PerformanceObserver(list => resolve(list.getEntries()[0].startTime))"
        ".observe({type: 'paint', buffered: true}))"
    )


def call(method, path, body=None):
    headers = {"authorization": "Bearer ida", "content-type": "application/json"}
    request = urllib.request.Request(URL + path, body and json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request, timeout=PATIENCE / 1000) as answer:
        return json.load(answer)


def email(address):
    return [{"type": "email", "value": address}]


def serve(handler):
    """Serves on the socket that is standard input, and returns its port."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler, bind_and_activate=False)
    server.socket = socket.socket(fileno=0)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.socket.getsockname()[1]


@contextlib.contextmanager
def chromium():
    with sync_playwright() as playwright:
        program = os.environ.get("TEST_CHROMIUM") or shutil.which("chromium")
        with playwright.chromium.launch(executable_path=program, args=["--no-sandbox"]) as browser:
            yield browser
