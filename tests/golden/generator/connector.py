"""Runs a SendGrid connector against a mock, so that its ledger has an import and a write."""

import json
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

from node import Json, Node

CONFIG = """\
[sendgrid.newsletter]
purpose = "marketing.email"
api_key_file = "sendgrid.key"
group = 7
audience = { file = "subscribers.csv" }
max_share = 1.0
"""


def sync(node: Node) -> list[Json]:
    """Imports Sam's opt-out and suppresses Ruth. Returns the provider's suppressions."""
    suppressions: list[Json] = []

    def suppress(address: str) -> None:
        suppressions.append({"email": address, "group_id": 7, "created_at": int(time.time())})

    class SendGrid(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            # The first release with connectors requests the listing without pages.
            path, _, query = self.path.partition("?")
            is_first_page = path == "/v3/asm/suppressions" and (not query or "offset=0" in query)
            self.respond({"id": 7} if "/groups/" in self.path else suppressions if is_first_page else [])

        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            for address in body["recipient_emails"]:
                suppress(address)
            self.respond(body)

        def respond(self, body: object) -> None:
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    suppress("sam@example.com")
    (node.home / "sendgrid.key").write_text("test")
    (node.home / "subscribers.csv").write_text("email\nruth@example.com\nsam@example.com\nnobody@example.com\n")
    (node.home / "sendgrid.toml").write_text(CONFIG)
    with HTTPServer(("127.0.0.1", 0), SendGrid) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        (node.home / "refrain-sync.toml").write_text(f'{CONFIG}api_url = "http://127.0.0.1:{server.server_port}"\n')
        node.run("sync --once")
        server.shutdown()
    assert "OPT_OUT" in node.run("history --email sam@example.com")
    assert [row["email"] for row in suppressions] == ["sam@example.com", "ruth@example.com"]
    return suppressions
