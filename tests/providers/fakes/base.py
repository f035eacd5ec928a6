"""The HTTP server, suppression store and fault injection that all fakes share."""

import base64
import json
import re
import threading
import time
import traceback
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

from support import TIMEOUT, new_email, new_secret, sensitive, wait_until

from . import specs

PAGE = 3
EVERYTHING, COMPLAINT, BOUNCE = "*", "complaint", "bounce"


@dataclass
class Hook:
    """A webhook request from a provider."""

    body: str
    headers: dict = field(default_factory=dict)
    query: str = ""


class Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self):
        length = int(self.headers.get("content-length", 0))
        self.body = self.rfile.read(length)
        if len(self.body) < length:
            return
        self.method, self.target, url = self.command, self.path, urlsplit(self.path)
        self.path, self.query = url.path, dict(parse_qsl(url.query))
        status, body, headers = self.server.fake.handle(self)
        body = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(status)
        for name, value in ({"Content-Type": "application/json", "Content-Length": len(body)} | headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond

    @property
    def json(self):
        return json.loads(self.body or "{}")

    @property
    def basic_auth(self):
        encoded = sensitive(self.headers["authorization"].removeprefix("Basic "))
        return tuple(base64.b64decode(encoded).decode().split(":"))

    def log_message(self, *args):
        pass


class Fake:
    """A provider. Subclasses define `routes`, `settings`, `authenticate`, `sign` and `event`.

    A fault is an HTTP status, "applied" for a 500 response after the request took effect, or a
    function that returns one of these.
    """

    spec = None
    scope, other_scope = "news", "offers"
    new_person = staticmethod(new_email)
    # Only a part of signed text; never requested.
    public_url = "https://hooks.example.com"

    def __init__(self):
        self.key, self.secret = new_secret(), new_secret()
        self.rows = {}  # (address, scope) -> time
        self.members, self.rejected = [], set()
        self.requests, self.writes, self.echoes, self.violations = [], [], [], []
        self.read_faults, self.write_faults, self.limited_until = [], [], {}
        self.enforces_pause = True
        self.full_polls, self.hides_rows = 0, False
        self.lock, self.gate, self.response_headers = threading.RLock(), lambda request: None, {}

    def __enter__(self):
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Request)
        self.server.fake, self.server.handle_error = self, lambda *args: None
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=[0.01], daemon=True).start()
        return self

    def __exit__(self, *args):
        self.server.shutdown()
        self.server.server_close()
        assert not self.violations, self.violations[0]

    def routes(self):
        return {}

    @contextmanager
    def holding(self, matches):
        """Delays the matching requests until the block ends. Yields the list of these requests."""
        held, released = [], threading.Event()

        def gate(request):
            if matches(request):
                held.append(request)
                released.wait(2 * TIMEOUT)

        self.gate = gate
        try:
            yield held
        finally:
            released.set()

    def handle(self, request):
        self.gate(request)
        with self.lock:
            self.requests.append(request)
            try:
                return self._dispatch(request)
            except Exception:  # noqa: BLE001
                self.violations.append(f"{request.method} {request.target}\n{traceback.format_exc()}")
                return 400, {"message": "invalid request"}, {}

    def _dispatch(self, request):
        line = f"{request.method} {request.path}"
        found = [(match, call) for route, call in self.routes().items() if (match := re.fullmatch(route, line))]
        assert found, "unknown route"
        match, call = found[0]
        self.authenticate(request)
        identity = request.method, request.target, request.body
        if self.enforces_pause:
            assert time.time() >= self.limited_until.get(identity, 0), "retried before the rate limit was reset"
        faults = self.write_faults if call.__name__ == "write" else self.read_faults
        fault = faults.pop(0) if faults else None
        fault = fault() if callable(fault) else fault
        # Error responses quote the request, so a connector that logs them leaks addresses.
        error = {"message": f"cannot process {request.target} {request.body} for {self.key}"}
        if fault == 429:
            self.limited_until[identity], headers = self.rate_limit()
            return 429, error, headers
        if isinstance(fault, int):
            return fault, error, {}
        status, body = call(request, *map(unquote, match.groups()))
        specs.validate(self.spec, request, status, body)
        return (500, error, {}) if fault else (status, body, self.response_headers)

    def rate_limit(self):
        return time.time() + 1, {"Retry-After": 1}

    def listed(self, *scopes, since=0):
        """Returns the (address, scope, time) rows that a poll sees."""
        rows = [(address, scope, at) for (address, scope), at in self.rows.items() if scope in scopes and at >= since]
        return [] if self.hides_rows else rows

    def suppress(self, address, scope):
        """Applies a write. Returns whether it added a suppression."""
        self.writes.append((address, scope))
        is_new = (address, scope) not in self.rows
        self.rows.setdefault((address, scope), time.time())
        return is_new

    def suppresses(self, address):
        return (address, self.scope) in self.rows

    def unsubscribe(self, address, at, scope=None):
        """Records a person's act, or a complaint or bounce if `scope` is one. Returns its webhook."""
        with self.lock:
            self.rows[address, scope or self.scope] = at
            return self.event(address, at, scope or self.scope)

    def resubscribe(self, address, at):
        with self.lock:
            del self.rows[address, self.scope]
            return self.event(address, at, None)

    def wait_for_full_polls(self, count):
        target = self.full_polls + count
        wait_until(lambda: self.full_polls >= target, f"{self.kind} is polled")
