import hashlib
import hmac
import time
from urllib.parse import urlencode

from support import parse_time, rfc3339

from .base import BOUNCE, COMPLAINT, PAGE, Fake, Hook


class Mailchimp(Fake):
    kind = "mailchimp"

    def __init__(self):
        super().__init__()
        self.archived = {}  # address -> unsubscribe reason

    def settings(self):
        return {"api_key_file": f"{self.key}-us1", "webhook_secret_file": self.secret, "list": self.scope}

    def authenticate(self, request):
        assert request.basic_auth[1] == f"{self.key}-us1"

    def routes(self):
        return {"GET /3.0/lists/news/members": self.list_members, r"PATCH /3.0/lists/news/members/(\w+)": self.write}

    def list_members(self, request):
        query, offset = request.query, int(request.query.get("offset", 0))
        assert int(query["count"]) <= 1000
        since = parse_time(query["unsubscribed_since"]) if "unsubscribed_since" in query else 0
        self.full_polls += (query.get("status"), since, offset) == ("unsubscribed", 0, 0)
        states = dict.fromkeys(self.members, ("subscribed", 1))
        for address, scope, at in self.listed(self.scope, COMPLAINT, BOUNCE):
            states[address] = "cleaned" if scope == BOUNCE else "unsubscribed", int(at)
        members = [
            {"email_address": address, "status": status, "last_changed": rfc3339(at).replace(".000Z", "+00:00")}
            for address, (status, at) in states.items()
            if query.get("status", status) == status and at >= since
        ]
        if query.get("status") == "archived":
            common = {"status": "archived", "last_changed": "2025-01-01T10:00:00+00:00"}
            members = [common | {"email_address": a, "unsubscribe_reason": why} for a, why in self.archived.items()]
        page = members[offset : offset + PAGE]
        if fields := query.get("fields"):
            page = [{k: v for k, v in member.items() if f"members.{k}" in fields.split(",")} for member in page]
        return 200, {"members": page, "total_items": len(members)}

    def write(self, request, digest):
        assert (request.json, request.query) == ({"status": "unsubscribed"}, {"skip_merge_validation": "true"})
        address = next((a for a in self.members if hashlib.md5(a.lower().encode()).hexdigest() == digest), None)
        if address is None or address in self.rejected:
            status = 400 if address else 404
            return status, {"title": "Invalid Resource", "status": status, "detail": f"{address} cannot be updated"}
        if self.suppress(address, self.scope):
            self.echoes.append(self.event(address, time.time(), self.scope))
        return 200, {"email_address": address, "status": "unsubscribed"}

    def sign(self, body, at=None):
        at = at or int(time.time())
        digest = hmac.new(self.secret.encode(), f"{at}.{body}".encode(), "sha256").hexdigest()
        return Hook(body, {"X-Mailchimp-Signature": f"t={at},v1={digest}"})

    def event(self, address, at, scope, action="unsub"):
        special = {COMPLAINT: ("cleaned", "abuse"), BOUNCE: ("cleaned", "hard"), None: ("subscribe", "")}
        name, reason = special.get(scope, ("unsubscribe", "manual"))
        form = {"type": name, "fired_at": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(at)), "data[email]": address}
        form |= {"data[reason]": reason, "data[list_id]": self.scope if scope in special else scope}
        return self.sign(urlencode(form | ({} if scope in special else {"data[action]": action})))
