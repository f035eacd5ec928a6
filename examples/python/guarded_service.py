"""An HTTP service that checks with Refrain on every request and proceeds only on ALLOW.

pip install -r examples/python/requirements.txt
python examples/python/guarded_service.py 127.0.0.1:7400 127.0.0.1:8080
curl -H 'x-account: 4711' http://127.0.0.1:8080/recommendations
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
import stubs
from channel import connect

PURPOSE = "personalization"
types = stubs.types_pb2


class Handler(BaseHTTPRequestHandler):
    """Serves a public `/` page, and `/recommendations` for the account in the `x-account` header."""

    decisions = None  # set once, in main
    timeout = 10  # idle timeout, in seconds

    def do_GET(self):
        if self.path == "/":
            return self.respond(200, "see /recommendations")
        if self.path != "/recommendations":
            return self.respond(404, "not found")
        status, revision = self.may_use(self.headers.get("x-account"))
        if status != 200:
            return self.respond(status, "no recommendations")
        # The decision applies to this request only. Never cache it.
        return self.respond(200, f"recommendations, as of revision {revision}")

    def may_use(self, account):
        """Returns the HTTP status and, for ALLOW, the revision. Fails closed on errors and unknown decisions."""
        if not account:
            return 403, None
        identifier = types.Identifier(type="account", value=account)
        request = stubs.decision_pb2.CheckRequest(identifiers=[identifier], purpose=PURPOSE, service="recommendations")
        try:
            response = self.decisions.Check(request, timeout=2)
        except grpc.RpcError:
            return 503, None
        return (200, response.revision) if response.decision == types.DECISION_ALLOW else (403, None)

    def respond(self, status, text):
        body = text.encode()
        self.send_response(status)
        self.send_header("content-type", "text/plain; charset=utf-8")
        self.send_header("content-length", str(len(body)))
        self.send_header("cache-control", "no-store")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        """Disables the access log, which would identify visitors."""


def main(endpoint, listen):
    Handler.decisions = stubs.decision_pb2_grpc.DecisionServiceStub(connect(endpoint))
    host, port = listen.rsplit(":", 1)
    with ThreadingHTTPServer((host, int(port)), Handler) as server:
        print("listening on {}:{}".format(*server.server_address), flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main(*(sys.argv[1:] + ["127.0.0.1:7400", "127.0.0.1:8080"][len(sys.argv) - 1 :]))
