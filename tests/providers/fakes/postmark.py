import base64
import json
import time
from datetime import datetime, timedelta, timezone

from support import rfc3339

from .base import BOUNCE, COMPLAINT, Fake, Hook

REASONS = {COMPLAINT: "SpamComplaint", BOUNCE: "HardBounce", None: None}
EASTERN = timezone(timedelta(hours=-5))


class Postmark(Fake):
    kind = "postmark"
    stream_type = "Broadcasts"

    def settings(self):
        return {"api_key_file": self.key, "webhook_secret_file": self.secret, "stream": self.scope}

    def authenticate(self, request):
        assert request.headers["x-postmark-server-token"] == self.key
        assert request.headers["accept"] == "application/json"

    def routes(self):
        return {
            "GET /message-streams/news": self.get_stream,
            "GET /message-streams/news/suppressions/dump": self.dump,
            "POST /message-streams/news/suppressions": self.write,
        }

    def get_stream(self, request):
        return 200, {"ID": self.scope, "MessageStreamType": self.stream_type}

    def dump(self, request):
        self.full_polls += "fromdate" not in request.query
        rows = [
            {
                "EmailAddress": address,
                "SuppressionReason": REASONS.get(scope, "ManualSuppression"),
                "Origin": "Customer" if (address, scope) in self.writes and not at.is_integer() else "Recipient",
                "CreatedAt": datetime.fromtimestamp(int(at), EASTERN).isoformat(),
            }
            for address, scope, at in ((a, s, float(at)) for a, s, at in self.listed(self.scope, COMPLAINT, BOUNCE))
        ]
        return 200, {"Suppressions": [row for row in rows if row["CreatedAt"] >= request.query.get("fromdate", "")]}

    def write(self, request):
        assert len(request.json["Suppressions"]) <= 50
        results = []
        for address in (item["EmailAddress"] for item in request.json["Suppressions"]):
            if address in self.rejected:
                results.append({"EmailAddress": address, "Status": "Failed", "Message": f"{address} is invalid"})
                continue
            if (address, BOUNCE) in self.rows:
                # An address has one row, which is assumed to remain a bounce.
                self.writes.append((address, self.scope))
            elif self.suppress(address, self.scope):
                self.echoes.append(self.event(address, time.time(), self.scope, "Customer"))
            results.append({"EmailAddress": address, "Status": "Suppressed", "Message": None})
        return 200, {"Suppressions": results}

    def sign(self, body):
        return Hook(body, {"Authorization": "Basic " + base64.b64encode(f"hook:{self.secret}".encode()).decode()})

    def event(self, address, at, scope, origin="Recipient"):
        event = {
            "RecordType": "SubscriptionChange",
            "MessageStream": self.scope if scope in REASONS else scope,
            "MessageID": None,
            "Recipient": address,
            "ChangedAt": rfc3339(at).replace("Z", "0000Z"),
            "Origin": origin if scope else "Customer",
            "SuppressSending": scope is not None,
            "SuppressionReason": REASONS.get(scope, "ManualSuppression"),
        }
        return self.sign(json.dumps(event))
