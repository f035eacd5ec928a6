import base64
import json
from datetime import UTC, datetime
from uuid import uuid4

from standardwebhooks import Webhook
from support import parse_time, rfc3339, sensitive

from .base import BOUNCE, Fake, Hook


def signer(secret):
    return Webhook(encode(secret))


def encode(secret):
    return "whsec_" + sensitive(base64.b64encode(secret.encode()).decode())


class Generic(Fake):
    """A sender and receiver of Standard Webhooks."""

    kind = "webhook"

    def settings(self):
        paths = {"time_path": "$.timestamp", "scope_path": "data.lists[0]", "type_path": "type"}
        keys = {"webhook_secret_file": encode(self.secret), "url_secret_file": encode(self.key)}
        return paths | keys | {"opt_out_types": ["opt_out"], "url": f"{self.url}/opt-outs"}

    def authenticate(self, request):
        signer(self.key).verify(request.body, dict(request.headers))

    def routes(self):
        return {"POST /opt-outs": self.write}

    def write(self, request):
        event, address = request.json, request.json["data"]["identifier"]
        assert event["type"] == "opt_out" and parse_time(event["timestamp"])
        assert event["data"].keys() == {"identifier_type", "identifier", "namespace", "purpose"}
        if address in self.rejected:
            return 422, {"message": f"{address} is invalid"}
        self.suppress(address, self.scope)
        self.echoes.append(self.sign(request.body.decode()))
        return 202, {}

    def sign(self, body):
        message_id, now = f"msg_{uuid4().hex}", datetime.now(UTC)
        headers = {"webhook-id": message_id, "webhook-timestamp": str(int(now.timestamp()))}
        return Hook(body, headers | {"webhook-signature": signer(self.secret).sign(message_id, now, body)})

    def event(self, address, at, scope):
        name = {BOUNCE: "bounce", None: "opt_in"}.get(scope, "opt_out")
        data = {"identifier": address, "lists": [] if scope == self.scope else [scope]}
        return self.sign(json.dumps({"type": name, "timestamp": rfc3339(at), "data": data}))
