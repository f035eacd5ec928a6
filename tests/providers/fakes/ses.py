import base64
import json
import re
import time
from datetime import datetime
from uuid import uuid4

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from support import new_secret, parse_time, rfc3339

from .base import BOUNCE, COMPLAINT, EVERYTHING, PAGE, Fake, Hook

TOPIC_ARN = "arn:aws:sns:us-east-1:123456789012:ses-events"
ATTRIBUTES = '{"plan":"gold"}'


def string_to_sign(envelope):
    names = ["Message", "MessageId", "Subject", "SubscribeURL", "Timestamp", "Token", "TopicArn", "Type"]
    return "".join(f"{name}\n{envelope[name]}\n" for name in names if name in envelope)


class Sns(Fake):
    def __init__(self):
        super().__init__()
        self.signer, self.confirmed = rsa.generate_private_key(65537, 2048), []

    def authenticate(self, request):
        assert "authorization" not in request.headers

    def routes(self):
        return {"GET /signing.pem": self.certificate, "GET /": self.confirm}

    def certificate(self, request):
        name = x509.Name.from_rfc4514_string("CN=sns.example.com")
        validity = datetime(2020, 1, 1), datetime(2099, 1, 1)
        builder = x509.CertificateBuilder(name, name, self.signer.public_key(), 1, *validity)
        return 200, builder.sign(self.signer, hashes.SHA256()).public_bytes(Encoding.PEM).decode()

    def confirm(self, request):
        self.confirmed.append(request.query["Token"])
        return 200, "<ConfirmSubscriptionResponse/>"

    def sign(self, message, **fields):
        envelope = {"Type": "Notification", "MessageId": str(uuid4()), "TopicArn": TOPIC_ARN, "Message": message}
        envelope |= {"Timestamp": rfc3339(time.time()), "SigningCertURL": f"{self.url}/signing.pem"}
        envelope |= {"SignatureVersion": "2", **fields}
        digest = hashes.SHA1() if envelope["SignatureVersion"] == "1" else hashes.SHA256()
        signature = self.signer.sign(string_to_sign(envelope).encode(), padding.PKCS1v15(), digest)
        envelope["Signature"] = base64.b64encode(signature).decode()
        return Hook(json.dumps(envelope), {"Content-Type": "text/plain", "x-amz-sns-message-type": envelope["Type"]})


class Ses(Fake):
    kind, spec = "ses", "aws-sesv2-suppressions.json"
    key_id, page_size = "AKIDEXAMPLE", PAGE

    def __enter__(self):
        self.sns, self.session_token = Sns().__enter__(), new_secret()
        self.sign = self.sns.sign
        return super().__enter__()

    def __exit__(self, *args):
        self.sns.__exit__()
        super().__exit__()

    def settings(self):
        keys = {"access_key_id": self.key_id, "api_key_file": self.key, "session_token_file": self.session_token}
        names = {"aws_region": "us-east-1", "topic_arn": TOPIC_ARN, "contact_list": "main", "topic": self.scope}
        return keys | names | {"sns_url": self.sns.url}

    def authenticate(self, request):
        pattern = r"AWS4-HMAC-SHA256 Credential=(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)"
        scope, names, signature = re.fullmatch(pattern, request.headers["authorization"]).groups()
        assert {"host", "x-amz-date"} <= set(names.split(";"))
        assert request.headers["x-amz-security-token"] == self.session_token
        headers = {name: request.headers[name] for name in names.split(";")}
        copy = AWSRequest(request.method, self.url + request.path, headers, request.body, request.query)
        copy.context["timestamp"] = request.headers["x-amz-date"]
        signer = SigV4Auth(Credentials(self.key_id, self.key), "ses", "us-east-1")
        # botocore trusts this header instead of hashing the body.
        assert headers.get("x-amz-content-sha256") in (None, signer.payload(copy))
        assert scope == signer.scope(copy)
        assert signature == signer.signature(signer.string_to_sign(copy, signer.canonical_request(copy)), copy)

    def rate_limit(self):
        return 0, {"x-amzn-ErrorType": "TooManyRequestsException"}

    def routes(self):
        return {
            "GET /v2/email/suppression/addresses": self.list_suppressed,
            "POST /v2/email/contact-lists/main/contacts/list": self.list_contacts,
            "POST /v2/email/contact-lists/main/contacts": self.write,
            "GET /v2/email/contact-lists/main/contacts/([^/]+)": self.get_contact,
            "PUT /v2/email/contact-lists/main/contacts/([^/]+)": self.write,
        }

    def page(self, name, items, token):
        """Returns one page. Every other page is empty, starting with the first."""
        number = int(token.removeprefix("a+/= ")) if token else 0
        end = (number + 1) // 2 * self.page_size
        more = {"NextToken": f"a+/= {number + 1}"} if end < len(items) else {}
        return 200, {name: items[end - self.page_size : end] if number % 2 else [], **more}

    def list_suppressed(self, request):
        self.full_polls += "NextToken" not in request.query
        query = request.query
        assert query["Reason"] == "COMPLAINT"
        scope = (COMPLAINT, query["TenantName"]) if "TenantName" in query else COMPLAINT
        rows = self.listed(scope, since=parse_time(query["StartDate"]) if "StartDate" in query else 0)
        items = [{"EmailAddress": a, "Reason": "COMPLAINT", "LastUpdateTime": float(at)} for a, _, at in rows]
        return self.page("SuppressedDestinationSummaries", items, request.query.get("NextToken"))

    def contacts(self):
        rows, topics = self.listed(self.scope, self.other_scope, EVERYTHING), [self.scope, self.other_scope]
        contacts = {}
        for address in [*self.members, *(row[0] for row in rows)]:
            out = {scope: at for a, scope, at in rows if a == address}
            preferences = [{"TopicName": t, "SubscriptionStatus": "OPT_OUT" if t in out else "OPT_IN"} for t in topics]
            contacts[address] = {"EmailAddress": address, "TopicPreferences": preferences}
            contacts[address]["UnsubscribeAll"] = EVERYTHING in out
            contacts[address]["LastUpdatedTimestamp"] = round(float(max(out.values(), default=1)), 3)
        return contacts

    def list_contacts(self, request):
        contacts = list(self.contacts().values())
        if condition := request.json.get("Filter"):
            assert condition["FilteredStatus"] == "OPT_OUT"
            scope = condition.get("TopicFilter", {}).get("TopicName", EVERYTHING)
            contacts = [contact for contact in contacts if (contact["EmailAddress"], scope) in self.rows]
        return self.page("Contacts", contacts, request.json.get("NextToken"))

    def get_contact(self, request, address):
        contact = self.contacts().get(address)
        return (200, contact | {"AttributesData": ATTRIBUTES}) if contact else (404, {"message": f"no {address}"})

    def create_contact(self, contact):
        address = contact["EmailAddress"]
        if address in self.contacts():
            return 400, {"message": f"{address} already exists"}
        [topic] = contact["TopicPreferences"]
        assert topic["SubscriptionStatus"] == "OPT_OUT" and not contact["UnsubscribeAll"]
        self.suppress(address, topic["TopicName"])
        return 200, {}

    def write(self, request, address=None):
        if address is None:
            return self.create_contact(request.json)
        if address not in self.contacts() or address in self.rejected:
            return 400 if address in self.rejected else 404, {"message": f"cannot update {address}"}
        topics = {item["TopicName"]: item["SubscriptionStatus"] for item in request.json.get("TopicPreferences", [])}
        assert set(topics) == {self.scope, self.other_scope}, "the write erases a topic preference"
        assert request.json.get("AttributesData") == ATTRIBUTES, "the write erases the attributes"
        topics[EVERYTHING] = "OPT_OUT" if request.json.get("UnsubscribeAll") else "OPT_IN"
        for scope, status in topics.items():
            if status != "OPT_OUT":
                assert (status, self.rows.get((address, scope))) == ("OPT_IN", None), "the write lifts a suppression"
            elif (address, scope) not in self.rows or scope == self.scope:
                self.suppress(address, scope)
                self.echoes.append(self.event(address, time.time(), scope, "UpdateContact"))
                self.echoes.append(self.complaint(address, time.time(), complaintSubType="OnAccountSuppressionList"))
        return 200, {}

    def notify(self, address, name, details):
        return self.sign(json.dumps({"eventType": name, "mail": {"destination": [address]}, name.lower(): details}))

    def complaint(self, address, at, **fields):
        details = {"timestamp": rfc3339(at), "complainedRecipients": [{"emailAddress": address}], "feedbackId": "f-1"}
        return self.notify(address, "Complaint", details | {"complaintSubType": None} | fields)

    def event(self, address, at, scope, source="UnsubscribeHeader"):
        if scope == COMPLAINT:
            return self.complaint(address, at, complaintFeedbackType="abuse")
        if scope == BOUNCE:
            details = {"timestamp": rfc3339(at), "bouncedRecipients": [{"emailAddress": address}]}
            return self.notify(address, "Bounce", details)

        def preferences(out):
            names = self.scope, self.other_scope
            topics = [{"topicName": t, "subscriptionStatus": "OptOut" if t == out else "OptIn"} for t in names]
            return {"unsubscribeAll": out == EVERYTHING, "topicSubscriptionStatus": topics}

        details = {"contactList": "main", "timestamp": rfc3339(at), "source": source}
        details["oldTopicPreferences"] = preferences(None if scope else self.scope)
        return self.notify(address, "Subscription", details | {"newTopicPreferences": preferences(scope)})
