import base64
import json
import time
from uuid import uuid4

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from .base import BOUNCE, COMPLAINT, EVERYTHING, PAGE, Fake, Hook

HEADER = "X-Twilio-Email-Event-Webhook-"


class SendGrid(Fake):
    kind, spec = "sendgrid", "sendgrid-suppressions.json"
    scope, other_scope = "7", "8"
    pages_groups = True

    def __init__(self):
        super().__init__()
        self.groups = {"7", "8"}
        self.signer = ec.generate_private_key(ec.SECP256R1())
        der = self.signer.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        self.public_key = base64.b64encode(der).decode()

    def settings(self):
        return {"api_key_file": self.key, "public_key": self.public_key, "group": 7, "subuser": "brand"}

    def authenticate(self, request):
        assert request.headers["authorization"] == f"Bearer {self.key}"
        assert request.headers["on-behalf-of"] == "brand"

    def rate_limit(self):
        reset = int(time.time()) + 2
        return reset, {"X-RateLimit-Limit": 600, "X-RateLimit-Remaining": 0, "X-RateLimit-Reset": reset}

    def routes(self):
        return {
            "GET /v3/suppression/(unsubscribes|spam_reports)": self.list_global,
            "GET /v3/asm/suppressions": self.list_groups,
            r"GET /v3/asm/groups/(\d+)": self.get_group,
            r"POST /v3/asm/groups/(\d+)/suppressions": self.write,
            "POST /v3/asm/suppressions/global": self.write,
        }

    def list_global(self, request, name):
        since, offset = int(request.query.get("start_time", 0)), int(request.query.get("offset", 0))
        self.full_polls += (name, since, offset) == ("unsubscribes", 0, 0)
        scope, extra = (EVERYTHING, {}) if name == "unsubscribes" else (COMPLAINT, {"ip": "192.0.2.1"})
        rows = self.listed(scope, since=since)[offset : offset + PAGE]
        return 200, [{"email": address, "created": int(at), **extra} for address, _, at in rows]

    def list_groups(self, request):
        rows, offset = self.listed(*self.groups), int(request.query.get("offset", 0))
        rows = rows[offset : offset + PAGE] if self.pages_groups else rows
        return 200, [{"email": a, "group_id": int(g), "group_name": g, "created_at": int(at)} for a, g, at in rows]

    def get_group(self, request, group):
        if group not in self.groups:
            return 404, {"errors": [{"field": None, "message": "not found"}]}
        return 200, {"id": int(group), "name": group}

    def write(self, request, group=None):
        assert len(request.json["recipient_emails"]) <= 500
        accepted = [address for address in request.json["recipient_emails"] if address not in self.rejected]
        for address in accepted:
            # A write to a missing group suppresses the address globally.
            self.suppress(address, group if group in self.groups else EVERYTHING)
            dropped = {"email": address, "event": "dropped", "reason": "Unsubscribed Address"}
            self.echoes.append(self.sign(json.dumps([dropped | {"timestamp": int(time.time())}])))
        return 201, {"recipient_emails": accepted}

    def sign(self, body):
        timestamp, body = str(int(time.time())), body + "\r\n"
        signature = base64.b64encode(self.signer.sign((timestamp + body).encode(), ec.ECDSA(hashes.SHA256())))
        return Hook(body, {f"{HEADER}Signature": signature.decode(), f"{HEADER}Timestamp": timestamp})

    def event(self, address, at, scope):
        name = {EVERYTHING: "unsubscribe", COMPLAINT: "spamreport", BOUNCE: "bounce"}.get(scope)
        event = {"email": address, "event": name, "timestamp": at, "sg_event_id": str(uuid4())}
        if not name:
            name = "group_unsubscribe" if scope else "group_resubscribe"
            event |= {"event": name, "asm_group_id": int(scope or self.scope)}
        return self.sign(json.dumps([event]))
