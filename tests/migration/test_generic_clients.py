"""The Java example and grpcurl."""

import json
import socket
from pathlib import Path

from harness import ROOT, Node, attempt, binary, closed_address, run


def test_java_example_fails_closed(tmp_path: Path) -> None:
    classes = run(ROOT / "examples/java/build", tmp_path / "java").strip()
    with Node(tmp_path / "node") as node, closed_address() as closed, socket.create_server(("127.0.0.1", 0)) as hung:
        run(binary(), "opt-out", "--email=ada@example.com", "--purpose=sale", "--endpoint", node.address)
        for address, purpose, status, error in [
            (node.address, "analytics", 0, ""),
            (node.address, "sale", 3, ""),
            (node.address, "sael", 3, "NOT_FOUND"),
            (closed, "analytics", 3, "UNAVAILABLE"),
            (f"127.0.0.1:{hung.getsockname()[1]}", "analytics", 3, "DEADLINE_EXCEEDED"),
        ]:
            result = attempt("java", "-cp", classes, "Check", address, "ada@example.com", purpose)
            assert result.returncode == status, result.stderr
            assert (f"no decision: {error}" in result.stderr) == bool(error), result.stderr


def test_grpcurl_decodes_error_details(tmp_path: Path) -> None:
    body = json.dumps({"identifiers": [{"type": "email", "value": "ada@example.com"}], "purpose": "sael"})
    with Node(tmp_path) as node:
        result = attempt("grpcurl", "-plaintext", "-d", body, node.address, "refrain.v1.DecisionService/Check")
        assert '"reason": "PURPOSE_UNKNOWN"' in result.stderr
        for name in ("RetryInfo", "BadRequest", "Status"):
            run("grpcurl", "-plaintext", node.address, "describe", f"google.rpc.{name}")
