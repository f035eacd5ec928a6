import hmac
import json
import secrets
import time
from email.utils import formatdate, parsedate_to_datetime
from urllib.parse import urlencode

from .base import BOUNCE, COMPLAINT, EVERYTHING, PAGE, Fake, Hook


class Mailgun(Fake):
    kind, spec = "mailgun", "mailgun-suppressions-webhooks.json"
    paging_origin = None
    mailing_list = "all@mg.example.com"

    def settings(self):
        names = {"domain": "mg.example.com", "tag": self.scope, "mailing_list": self.mailing_list}
        return {"api_key_file": self.key, "webhook_secret_file": self.secret, **names}

    def authenticate(self, request):
        assert request.basic_auth == ("api", self.key)

    def routes(self):
        return {
            "GET /v3/mg.example.com/(unsubscribes|complaints)": self.list_rows,
            "GET /v3/mg.example.com/unsubscribes/([^/]+)": self.get_record,
            "GET /v3/lists/all(?:@|%40)mg.example.com/members/pages": self.list_members,
            "POST /v3/mg.example.com/unsubscribes": self.write,
        }

    def tags(self, address):
        others = COMPLAINT, BOUNCE, self.mailing_list
        return {tag: at for (a, tag), at in self.rows.items() if a == address and tag not in others}

    def record(self, address):
        tags = self.tags(address)
        return {"address": address, "tags": list(tags), "created_at": self.date(max(tags.values()))}

    def date(self, at):
        return formatdate(at, usegmt=True).replace("GMT", "UTC")

    def page(self, request, items):
        items = sorted(items, key=lambda item: item["address"])
        items = [item for item in items if item["address"] > request.query.get("address", "")][:PAGE]
        first = f"{self.paging_origin or self.url}{request.path}"
        cursor = urlencode(
            request.query | {"page": "next", "address": items[-1]["address"] if items else "", "limit": PAGE}
        )
        paging = {"first": first, "last": first, "previous": first, "next": f"{first}?{cursor}"}
        return 200, {"items": items, "paging": paging}

    def list_rows(self, request, name):
        if name == "complaints":
            rows = self.listed(COMPLAINT)
            return self.page(request, [{"address": a, "created_at": self.date(at)} for a, _, at in rows])
        self.full_polls += "page" not in request.query
        addresses = {row[0] for row in self.listed(self.scope, self.scope.upper(), self.other_scope, EVERYTHING)}
        return self.page(request, map(self.record, addresses))

    def list_members(self, request):
        left = {address for address, _, _ in self.listed(self.mailing_list)}
        addresses = left if request.query.get("subscribed") == "false" else {*self.members, *left}
        return self.page(request, [{"address": address, "subscribed": address not in left} for address in addresses])

    def get_record(self, request, address):
        return (200, self.record(address)) if self.tags(address) else (404, {"message": "Address not found"})

    def write(self, request):
        if invalid := self.rejected & {item["address"] for item in request.json}:
            return 400, {"message": f"Invalid address: {invalid}"}
        for item in request.json:
            # A write replaces the record's tags and time.
            address, previous = item["address"], self.tags(item["address"])
            at = parsedate_to_datetime(item["created_at"]).timestamp() if "created_at" in item else time.time()
            for tag in previous:
                del self.rows[address, tag]
            for tag in item.get("tags") or [EVERYTHING]:
                self.rows[address, tag] = at
                if tag not in previous or tag == self.scope:
                    self.writes.append((address, tag))
            failed = {"event": "failed", "reason": "suppress-unsubscribe", "recipient": address, "timestamp": at}
            self.echoes.append(self.sign(json.dumps(failed)))
        return 200, {"message": "Addresses have been added to the unsubscribes table"}

    def sign(self, event, at=None):
        timestamp, token = str(at or int(time.time())), secrets.token_hex(25)
        digest = hmac.new(self.secret.encode(), (timestamp + token).encode(), "sha256").hexdigest()
        signature = json.dumps({"timestamp": timestamp, "token": token, "signature": digest})
        return Hook(f'{{"signature":{signature},"event-data":{event}}}', {"Content-Type": "application/json"})

    def event(self, address, at, scope):
        name = {COMPLAINT: "complained", BOUNCE: "failed", None: "delivered"}.get(scope, "unsubscribed")
        tags = [scope if scope == self.other_scope else self.scope]
        event = {"event": name, "id": secrets.token_hex(8), "timestamp": at + 0.5, "recipient": address, "tags": tags}
        return self.sign(json.dumps(event))
