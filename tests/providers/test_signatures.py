"""Authentication of webhooks, and rejection of invalid requests."""

import hmac
import json
import ssl
import subprocess
from contextlib import closing
from dataclasses import replace
from http.client import HTTPSConnection

import pytest
from fakes import ALL, Generic, Hook, Mailchimp, Mailgun, Postmark, SendGrid, Ses, Twilio, each
from fakes.sendgrid import HEADER
from fakes.ses import Sns, string_to_sign
from harness import ROOT
from mailgun.security import SecurityGuard
from sendgrid.helpers.eventwebhook import EventWebhook
from support import fetch, minutes_ago, new_email, new_secret

VECTORS = json.loads((ROOT / "tests/golden/signatures.json").read_text())


@each(*ALL)
def test_invalid_requests_are_rejected(fake, connect, serve, cluster):
    fake.hides_rows = True
    connector, person = connect(fake).start(), fake.new_person()
    valid = fake.unsubscribe(person, minutes_ago(1))
    forger = serve(type(fake))
    if fake.kind == "ses":
        forger.sns.url = fake.sns.url
    assert connector.deliver(forger.unsubscribe(person, minutes_ago(1))) == 401
    if fake.kind in ("ses", "mailgun"):
        unsigned = {key: value for key, value in json.loads(valid.body).items() if key.lower() != "signature"}
        assert connector.deliver(Hook(json.dumps(unsigned), valid.headers)) in (400, 401)
    else:
        assert connector.deliver(Hook(valid.body)) == 401
        assert connector.deliver(Hook(valid.body, dict.fromkeys(valid.headers, "t=,v1,é"))) == 401
    if fake.kind not in ("postmark", "mailgun"):
        altered = valid.body.replace("example.com", "example.org").replace("STOP", "QUIT")
        assert connector.deliver(replace(valid, body=altered)) == 401
    # SNS sends plain text when SES tests a topic, so the malformed part is the envelope.
    malformed = replace(valid, body=valid.body[:-9]) if fake.kind == "ses" else fake.sign(f'["{person}", {{')
    assert connector.deliver(malformed) == 400
    assert connector.deliver(Hook("[" * 100_000, valid.headers)) in (400, 401)
    assert connector.deliver(replace(valid, body=valid.body + " " * 2**21)) == 413
    assert connector.request(valid, "PUT")[0] == 405
    assert fetch(f"http://{connector.address}/unknown", "POST", valid.body, valid.headers)[0] == 404
    assert not cluster.is_out(person)
    assert connector.deliver(valid) == 200
    assert cluster.is_out(person)


@each(Postmark)
def test_listener_with_certificate_requires_tls(fake, connect, cluster):
    connector, person = connect(fake), fake.new_person()
    cert, key = connector.directory / "cert.pem", connector.directory / "key.pem"
    options = ["-newkey", "rsa:2048", "-nodes", "-subj", "/CN=hooks", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run(["openssl", "req", "-x509", *options, "-out", cert, "-keyout", key], check=True, capture_output=True)
    files = f'[webhooks]\ncert_file = "{cert}"\nkey_file = "{key}"'
    connector.write(connector.config.name, connector.config.read_text().replace("[webhooks]", files))
    fake.hides_rows = True
    connector.start()
    hook = fake.unsubscribe(person, minutes_ago(1))
    assert connector.deliver(hook) == 400
    assert not cluster.is_out(person)
    with closing(
        HTTPSConnection(connector.address, timeout=30, context=ssl.create_default_context(cafile=cert))
    ) as tls:
        tls.request("POST", f"/{connector.name}", hook.body.encode(), hook.headers)
        assert tls.getresponse().status == 200
    assert cluster.is_out(person)


@each(SendGrid, Mailgun, Postmark, Mailchimp, Generic)
def test_webhook_without_configured_secret_is_rejected(fake, connect):
    # A generic connector needs at least one direction.
    audience = {"audience": [new_email()]} if fake.kind == "webhook" else {}
    connector = connect(fake, webhook_secret_file=None, public_key=None, **audience).start()
    assert connector.deliver(fake.event(new_email(), minutes_ago(1), fake.scope)) == 401


@each(Postmark)
def test_rotated_secret_applies_without_restart(fake, connect):
    connector, previous = connect(fake).start(), fake.event(new_email(), minutes_ago(1), fake.scope)
    assert connector.deliver(previous) == 200
    fake.secret = new_secret()
    connector.write("webhook_secret_file", fake.secret)
    assert connector.deliver(previous) == 401
    assert connector.deliver(fake.sign(previous.body)) == 200


def test_fake_signatures_pass_vendor_verifiers():
    sendgrid, mailgun = SendGrid(), Mailgun()
    hook = sendgrid.sign("[]")
    signature, timestamp = hook.headers[f"{HEADER}Signature"], hook.headers[f"{HEADER}Timestamp"]
    assert EventWebhook(sendgrid.public_key).verify_signature(hook.body, signature, timestamp)
    assert SecurityGuard.verify_webhook(mailgun.secret, **json.loads(mailgun.sign("{}").body)["signature"])


def test_fake_signatures_match_vectors():
    mailchimp = Mailchimp()
    mailchimp.secret = VECTORS["mailchimp"]["secret"]
    headers = mailchimp.sign(VECTORS["mailchimp"]["body"], 1796119230).headers
    assert headers["X-Mailchimp-Signature"] == VECTORS["mailchimp"]["header"]
    for vector in (vector for name, vector in VECTORS.items() if name.startswith("sns")):
        assert string_to_sign(json.loads(vector["body"])) == vector["string_to_sign"]


@each(SendGrid)
def test_sendgrid_vector_is_accepted(fake, connect):
    vector = VECTORS["sendgrid"]
    connector = connect(fake, public_key=vector["public_key"]).start()
    headers = {f"{HEADER}Signature": vector["signature"], f"{HEADER}Timestamp": vector["timestamp"]}
    assert connector.deliver(Hook(vector["body"], headers)) == 200
    assert connector.deliver(Hook(vector["body"].rstrip(), headers)) == 401


@each(Ses)
@pytest.mark.parametrize("name", ["sns_v2_notification", "sns_v1_notification_with_subject"])
def test_sns_vector_is_accepted(fake, connect, cluster, name):
    vector = VECTORS[name]
    connector = connect(fake, name=name, certificate_file=vector["certificate"]).start()
    # The URLs are not signed, so they can be replaced with the fake's.
    urls = {"SigningCertURL": f"{fake.sns.url}/signing.pem", "UnsubscribeURL": fake.sns.url}
    assert connector.deliver(Hook(json.dumps(json.loads(vector["body"]) | urls))) == 200
    assert name in cluster.lists("ada@example.com")
    assert fake.sns.requests == []


@each(Twilio)
def test_twilio_vector_is_accepted(fake, connect, cluster):
    vector = VECTORS["twilio"]
    fake.key = fake.secret = vector["secret"]
    # The description does not allow the vector's account SID.
    fake.account, fake.spec = "AC-test", None
    connector = connect(fake).start()
    for algorithm in [None, "HMAC_SHA1", "HMAC_SHA256"]:
        hook = fake.sign(vector["body"], "?brand=a", algorithm)
        assert hook.headers["X-Twilio-Signature"] == vector[algorithm or "HMAC_SHA1"]
        assert connector.deliver(hook) == 200
        assert connector.deliver(replace(hook, query="?brand=b")) == 401
    assert cluster.is_out("+12025550101")


@each(Twilio)
def test_twilio_signature_settings_select_shared_key(fake, connect):
    connector, plain = connect(fake).start(), fake.text(fake.new_person(), minutes_ago(0), "Hello")
    shared = fake.sign(plain.body, algorithm="HMAC_SHA256")
    assert connector.deliver(shared) == 200
    assert connector.deliver(replace(shared, headers=shared.headers | plain.headers)) == 401


@each(Mailgun)
def test_mailgun_old_signature_or_reused_token_is_rejected(fake, connect, cluster):
    connector, person, victim = connect(fake).start(), new_email(), new_email()
    event = json.dumps(json.loads(fake.event(person, minutes_ago(6000), fake.scope).body)["event-data"])
    assert connector.deliver(fake.sign(event, minutes_ago(4 * 24 * 60))) == 401
    retry = fake.sign(event, minutes_ago(8 * 60))
    assert connector.deliver(retry) == 200
    connector.kill()
    assert connector.start().deliver(replace(retry, body=retry.body.replace(person, victim))) == 401
    assert cluster.is_out(person) and not cluster.is_out(victim)


@each(Mailchimp)
def test_mailchimp_url_secret_is_required_with_signature(fake, connect):
    secret, hook = new_secret(), fake.event(new_email(), minutes_ago(1), fake.scope)
    connector = connect(fake, url_secret_file=secret).start()
    assert [connector.request(Hook(""), method)[0] for method in ("GET", "HEAD", "POST")] == [200] * 3
    assert connector.deliver(hook) == 401
    assert connector.deliver(replace(hook, query=f"?secret={secret[:-1]}")) == 401
    assert connector.deliver(Hook(hook.body, query=f"?secret={secret}")) == 401
    assert connector.deliver(replace(hook, query=f"?secret={secret}")) == 200


@each(Ses)
def test_sns_accepts_only_configured_topic_and_origin(fake, connect, serve):
    connector, foreign = connect(fake).start(), serve(Sns)

    def confirmation(origin, **fields):
        token = new_secret()
        url = f"{origin}/?Action=ConfirmSubscription&Token={token}"
        return fake.sign("Confirm", Type="SubscriptionConfirmation", Token=token, SubscribeURL=url, **fields)

    assert connector.deliver(foreign.sign("{}")) == 401
    assert connector.deliver(confirmation(foreign.url)) in (400, 401)
    assert connector.deliver(confirmation(fake.sns.url, TopicArn="arn:aws:sns:us-east-1:999999999999:other")) == 401
    raw = json.loads(fake.complaint(new_email(), minutes_ago(1)).body)["Message"]
    assert connector.deliver(Hook(raw, {"x-amz-sns-rawdelivery": "true"})) in (400, 401)
    assert foreign.requests == fake.sns.confirmed == []
    assert connector.deliver(confirmation(fake.sns.url, SignatureVersion="1")) == 200
    assert len(fake.sns.confirmed) == 1
    assert connector.deliver(fake.sign("Successfully validated SNS topic.", Subject="Test")) == 200


@each(Generic)
def test_generic_hmac_header_accepts_batch_with_invalid_item(fake, connect, cluster):
    paths = {"events_path": "$.events", "identifier_path": "to[0]", "time_path": "at", "scope_path": None}
    connector = connect(fake, signature_header="X-Signature", webhook_secret_file=fake.secret, **paths).start()
    first, second = new_email(), new_email()
    times = {first: minutes_ago(1), f"{new_secret()}@": minutes_ago(1), second: minutes_ago(1) * 1000}
    body = json.dumps({"events": [{"type": "opt_out", "to": [person], "at": at} for person, at in times.items()]})
    digest = hmac.new(fake.secret.encode(), body.encode(), "sha256").hexdigest()
    assert connector.deliver(Hook(body + " ", {"X-Signature": f"sha256={digest}"})) == 401
    assert connector.deliver(Hook(body, {"X-Signature": f"sha256={digest}"})) == 200
    assert cluster.is_out(first) and cluster.is_out(second)
