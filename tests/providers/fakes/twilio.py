from email.utils import formatdate
from urllib.parse import parse_qsl, urlencode
from uuid import uuid4

from support import new_phone, parse_time
from twilio.request_validator import RequestValidator

from .base import BOUNCE, PAGE, Fake, Hook


class Twilio(Fake):
    kind, spec = "twilio", "twilio-list-messages.json"
    scope, other_scope = "+12025550199", "+12025550198"
    account = "AC" + "0" * 32
    new_person = staticmethod(new_phone)

    def __init__(self):
        super().__init__()
        self.messages = []

    def settings(self):
        keys = {"account_sid": self.account, "api_key_file": self.key, "webhook_secret_file": self.secret}
        return keys | {"scopes": {self.scope: ["marketing.email"]}}

    def authenticate(self, request):
        assert request.basic_auth == (self.account, self.key)

    def routes(self):
        return {f"GET /2010-04-01/Accounts/{self.account}/Messages.json": self.list_messages}

    def list_messages(self, request):
        """Returns one page. The first page is empty."""
        query, number = request.query, int(request.query.get("Page", 0))
        since = parse_time(query["DateSent>"]) if "DateSent>" in query else 0
        self.full_polls += (since, number) == (0, 0)
        found = [m for at, m in reversed(self.messages) if at >= since and query.get("To", m["to"]) == m["to"]]
        found = [m for m in found if query.get("From", m["from"]) == m["from"]]
        found = [] if self.hides_rows else found
        following = f"{request.path}?{urlencode(query | {'Page': number + 1, 'PageToken': 'PA1'})}"
        page = found[(number - 1) * PAGE : number * PAGE] if number else []
        return 200, {"messages": page, "next_page_uri": following if number * PAGE < len(found) else None}

    def sign(self, body, query="", algorithm=None):
        validator = RequestValidator(self.secret if algorithm else self.key)
        url, form = f"{self.public_url}/twilio{query}", dict(parse_qsl(body, keep_blank_values=True))
        headers = {"X-Twilio-Signature": validator.compute_signature(url, form, algorithm)}
        if algorithm:
            headers["X-Twilio-Webhooks-Signature-Settings"] = f"key=webhooks_sharedkey_1,algorithm={algorithm}"
        return Hook(body, headers | {"Content-Type": "application/x-www-form-urlencoded"}, query)

    def text(self, phone, at, body, to=None, direction="inbound", **fields):
        sid, to = f"SM{uuid4().hex}", to or self.scope
        date = formatdate(at).replace("-0000", "+0000")
        message = {"sid": sid, "from": phone, "to": to, "body": body, "direction": direction}
        self.messages.append((at, message | {"date_sent": date, "date_created": date}))
        form = {"AccountSid": self.account, "MessageSid": sid, "From": phone, "To": to, "Body": body}
        return self.sign(urlencode(form | fields))

    def block(self, phone, at):
        """Records an outgoing message that failed because its recipient had opted out."""
        self.text(self.scope, at, "Sale!", phone, "outbound-api")
        self.messages[-1][1]["error_code"] = 21610

    def event(self, phone, at, scope):
        if scope == BOUNCE:
            self.text(phone, at, "STOP", direction="outbound-api")
            return self.sign(urlencode({"AccountSid": self.account, "MessageSid": "SM1", "From": phone, "To": phone}))
        return self.text(phone, at, "STOP" if scope else "START", scope)
