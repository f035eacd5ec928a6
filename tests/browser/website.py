"""A website with a stand-in tracker, for the tests of `refrain.js`. It listens on the socket passed as standard input.

Set TEST_FIREFOX to the path of a Firefox executable to use it instead of Chromium. Firefox ESR 153 works with
Playwright 1.57, but lacks a command that the latest version needs.
"""

import collections
import contextlib
import itertools
import json
import os
import re
import signal
import time
import urllib.request
from http.server import BaseHTTPRequestHandler
from urllib.error import HTTPError
from urllib.parse import parse_qs, urlsplit

from browser import TIMEOUT, URL, call, chromium, email, serve
from playwright.sync_api import Error, sync_playwright

# The request counts by visitor and tag.
hits = collections.defaultdict(collections.Counter)
pages = {}
numbers = itertools.count()
with urllib.request.urlopen(URL + "/u/refrain.js") as response:
    SCRIPT = response.read()
# A tracker sets a cookie and sends a request every 100 ms.
TRACKER = """{
    const url = new URL(document.currentScript.src), tag = url.searchParams.get("tag");
    (window.ran ??= []).push(tag);
    try { document.cookie = `_${tag}_id=1; path=/`; } catch {}
    setInterval(() => fetch(`/hit${url.search}`).catch(() => {}), 100);
}"""
# Counts the finished reads of the node's state, bypasses the HTTP cache for defaults, and lets a test fail uploads.
OBSERVER = """
    window.reads = 0;
    const ended = () => setTimeout(() => window.reads++, 20);
    const { fetch: realFetch, EventSource: RealSource } = window;
    window.fetch = async (url, options) => {
        if (options?.keepalive && window.name === "no uploads") throw new TypeError("offline");
        if (!`${url}`.includes("/defaults/")) return realFetch(url, options);
        try {
            const response = await realFetch(url, { ...options, cache: "reload" });
            await response.clone().text();
            return response;
        } finally { ended(); }
    };
    window.EventSource = class extends RealSource {
        constructor(url) { super(url); this.addEventListener("message", ended); this.addEventListener("error", ended); }
    };
"""
GPC = "Object.defineProperty(Navigator.prototype, 'globalPrivacyControl', { value: true, configurable: true });"


class Site(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        query = {name: values[0] for name, values in parse_qs(url.query).items()}
        if "tag" in query:
            hits[query["visitor"]][query["tag"]] += 1
        headers, body = {"content-type": "text/javascript"}, b""
        if url.path == "/tracker.js":
            time.sleep(float(query.get("delay", 0)))
            body = TRACKER.encode()
        elif url.path == "/refrain.js":
            body = SCRIPT
        elif url.path in pages:
            headers, body = pages[url.path]
        self.send_response(405 if self.command == "GET" and url.path.endswith("/post-only") else 200)
        for name, value in {"cache-control": "no-store", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(body)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        url = urlsplit(self.path)
        if url.path in pages:
            hits[parse_qs(url.query)["visitor"][0]]["posts"] += 1
            self.do_GET()
            return
        request = json.loads(body)
        time.sleep(request.get("delay", 0))
        try:
            prefer(request["account"], dict.fromkeys(request["purposes"], "in"), expressed_at=request.get("at"))
            self.send_response(204)
        except HTTPError as error:
            self.send_response(error.code)
        hits[request["account"]]["hand-off"] += 1
        with contextlib.suppress(ConnectionError):
            self.end_headers()

    def log_message(self, *_):
        pass


SITE = f"http://127.0.0.1:{serve(Site)}"


def new_account():
    return f"person{next(numbers)}@example.com"


def site_link(account, namespace="default"):
    return call("POST", f"/v1/{namespace}/page-links", {"identifiers": email(account), "for_site": True})["path"]


def prefer(account, preferences, **fields):
    evidence = {"evidence": {"statement": "a banner"}} if "in" in preferences.values() else {}
    body = {"identifiers": email(account), "preferences": preferences, **evidence, **fields}
    call("PATCH", "/v1/default/preferences", body)


def reason(account, purpose, **fields):
    return call("POST", "/v1/default/check", {"identifiers": email(account), "purpose": purpose, **fields})["reason"]


def until(condition, description):
    """Polls a condition. It may fail while a page reloads."""
    deadline = time.monotonic() + TIMEOUT / 1000
    while True:
        with contextlib.suppress(Error):
            if condition():
                return
        assert time.monotonic() < deadline, f"timed out: {description}"
        time.sleep(0.02)


def close(context, seconds=20):
    """Closes a browser context. Chromium occasionally never confirms that, so the wait is bounded."""

    def give_up(*_):
        raise TimeoutError

    signal.signal(signal.SIGALRM, give_up)
    signal.alarm(seconds)
    try:
        context.close()
    except TimeoutError:
        print("the browser did not close a context", flush=True)
    finally:
        signal.alarm(0)


class Device:
    """A browser profile that visits the site."""

    def __init__(self, browser, gpc=False, setup=""):
        self.name, self.gpc, self.setup = str(next(numbers)), gpc, setup
        self.hits = hits[self.name]
        self.context = browser.new_context()
        self.errors = []
        self.page = self.new_tab()

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        close(self.context)
        # Firefox also reports each failed connection to the node.
        assert failure or all(URL in error for error in self.errors), self.errors

    def new_tab(self):
        page = self.context.new_page()
        page.set_default_timeout(TIMEOUT)
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        return page

    def url(self, tag, path="/tracker.js"):
        return f"{path}?visitor={self.name}&tag={tag}"

    def tag(self, purposes):
        url = self.url(purposes.split()[0])
        return f'<script type="text/plain" data-refrain="{purposes}" nonce="n" src="{url}"></script>'

    def visit(
        self, body=None, account=None, attributes="", page=None, headers=None, script=None, lang="en", host="127.0.0.1"
    ):
        """Opens a page, by default with a tracker for `sale` and one for `analytics`."""
        body = self.tag("sale sharing") + self.tag("analytics") if body is None else body
        link = f'data-link="{site_link(account)}"' if account else ""
        path = f"/shop/page{next(numbers)}"
        html = f"""<!doctype html><html lang="{lang}"><meta charset="utf-8"><title>Shop</title>
            <script nonce="n">{OBSERVER}{GPC if self.gpc else ""}{self.setup}</script>
            <script nonce="n" src="{script or URL + "/u/refrain.js"}" {link} {attributes}></script>
            <main><h1>Shop</h1><button id="act">Save</button>
            <button data-refrain-opt-out></button><p data-refrain-status></p>{body}</main>
            <script nonce="n" type="text/plain" data-refrain="service">window.isDone = true</script>"""
        pages[path] = {"content-type": "text/html", **(headers or {})}, html.encode()
        (page or self.page).goto(SITE.replace("127.0.0.1", host) + path)

    def sign_out_on_server(self, page):
        """Removes the site link from a page, as its next load will show."""
        path = urlsplit(page.url).path
        pages[path] = pages[path][0], re.sub(b'data-link="[^"]*"', b"", pages[path][1])

    def wait(self, expression, page=None):
        until(lambda: (page or self.page).evaluate(f"!!({expression})"), expression)

    def running(self, page=None):
        """Waits until all allowed tags have run, and returns their names."""
        result = []

        def is_done():
            result[:] = [(page or self.page).evaluate("window.isDone ? window.ran ?? [] : null")]
            return result[0] is not None

        until(is_done, "the tags run")
        return result[0]

    def expect_running(self, tags, page=None):
        """Waits until exactly these trackers run, and verifies that no other sends a request."""
        until(lambda: self.running(page) == tags, f"{tags} run")
        self.expect_requests(tags)

    def expect_requests(self, tags):
        # The first period lets the requests of an unloaded page arrive. The second one is observed.
        time.sleep(0.2)
        self.hits.clear()
        time.sleep(0.3)
        until(lambda: set(tags) <= set(self.hits), f"requests from {tags}")
        assert set(self.hits) == set(tags), self.hits

    def click(self, expression):
        """Evaluates an expression in a click handler, and returns its result or its error message."""
        self.page.evaluate(
            f"""act.onclick = async () => {{
                let result;
                try {{ result = await {expression}; }} catch (error) {{ result = error.message; }}
                sessionStorage.result = JSON.stringify(result ?? null);
            }}; delete sessionStorage.result"""
        )
        self.page.click("#act")
        result = []
        until(lambda: result.append(self.page.evaluate("sessionStorage.result")) or result[-1], expression)
        return json.loads(result[-1])

    def choose(self, choices, account=None, options="{}"):
        body = f"JSON.stringify({{ account: '{account}', purposes, at }})"
        send = f"(purposes, at) => fetch('/', {{ method: 'POST', body: {body} }})"
        return self.click(f"(refrain.onOptIn = {send}, refrain.choose({json.dumps(choices)}, {options}))")

    def cookies(self):
        return {cookie["name"]: cookie["value"] for cookie in self.context.cookies()}

    def expect_status(self, state):
        self.wait(f"document.querySelector('[data-refrain-status]').dataset.state === '{state}'")


@contextlib.contextmanager
def launch():
    if "TEST_FIREFOX" not in os.environ:
        with chromium() as browser:
            yield browser
        return
    options = {"executable_path": os.environ["TEST_FIREFOX"], "channel": "moz-firefox"}
    with sync_playwright() as playwright, playwright.firefox.launch(**options) as browser:
        yield browser


def run_tests(members):
    with launch() as browser:
        for name, test in members.items():
            if name.startswith("test_") and re.search(os.environ.get("TEST_ONLY", ""), name):
                print(name, flush=True)
                test(browser)
