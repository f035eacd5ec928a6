"""Behavior that is specific to one provider."""

import json
import os
import time
from http.client import HTTPConnection
from urllib.parse import parse_qsl

from fakes import Fake, Generic, Mailchimp, Mailgun, Postmark, SendGrid, Ses, Twilio, each
from fakes.base import BOUNCE, COMPLAINT, EVERYTHING
from support import TIMEOUT, minutes_ago, new_email, new_phone, new_secret, rfc3339, wait_until
from twilio.request_validator import RequestValidator

OPT_OUTS = ["stop", "STOPALL", "Quit.", "end", "revoke", "Opt out", "opt-out", "OPTOUT", "cancel", " Unsubscribe\n"]
OPT_OUTS += ["Please STOP!!", "stop texting me", "Remove me", "do not contact me", "Take me off your list", "Basta!"]
OPT_OUTS += ["ARRÊT", "I withdraw consent", "Lopeta!"]
DOUBTFUL = ["cancel my appointment", "don't unsubscribe me", "Wrong number", 'Liked "Sale! Reply STOP to opt out"']
DOUBTFUL += ["How do I opt out of paper statements?"]
UNRECOGNIZED = ["", "My parcel is blue"]
HARMLESS = ["Thanks", "YES", "START", "HELP", "Ready for pickup"]


@each(SendGrid, Postmark)
def test_write_that_would_block_all_mail_is_not_sent(fake, connect, cluster):
    fake.groups, fake.stream_type = set(), "Transactional"
    person = new_email()
    cluster.opt_out(person)
    assert connect(fake, audience=[person]).run("--once", check=False).returncode != 0
    assert fake.requests and fake.writes == []


@each(SendGrid, Mailgun)
def test_account_wide_write_requires_explicit_setting(fake, connect, cluster):
    person = new_email()
    cluster.opt_out(person)
    settings = {"audience": [person], "group": None, "tag": None}
    assert "account_wide" in connect(fake, **settings).run("--once", check=False).stderr
    assert fake.requests == []
    connector = connect(fake, account_wide=True, **settings)
    connector.once()
    connector.once()
    assert fake.writes == [(person, EVERYTHING)]
    assert cluster.lists(person) == set()


@each(SendGrid)
def test_connector_that_would_import_another_connectors_writes_is_rejected(fake, connect):
    connector = connect(fake, audience=[new_email()])
    section = connector.config.read_text().split("[sendgrid.sendgrid]")[1].replace("group = 7", "group = 8")
    connector.write(connector.config.name, f"{connector.config.read_text()}\n[sendgrid.offers]{section}")
    result = connector.run("--once", check=False)
    assert result.returncode == 64 and "scopes" in result.stderr
    assert fake.requests == []


@each(SendGrid)
def test_sendgrid_batch_with_invalid_items_records_the_others(fake, connect, cluster):
    person, event = new_email(), {"event": "unsubscribe", "timestamp": minutes_ago(1)}
    events = [event | {"email": new_email().replace("@", " ")}, event, event | {"email": person}]
    assert connect(fake).start().deliver(fake.sign(json.dumps(events))) == 200
    assert cluster.is_out(person)


@each(Mailgun)
def test_mailgun_foreign_paging_url_is_not_requested(fake, connect, serve):
    foreign = serve(Fake)
    fake.paging_origin = foreign.url
    fake.unsubscribe(new_email(), minutes_ago(30))
    connect(fake).run("--once", check=False)
    assert fake.requests and foreign.requests == []


@each(Mailgun, Ses)
def test_write_that_redates_other_scope_keeps_consent(fake, connect, cluster):
    person = new_email()
    fake.unsubscribe(person, minutes_ago(30), fake.other_scope)
    cluster.opt_in(person, minutes_ago(20))
    cluster.opt_out(person, purpose="marketing.sms")
    scopes = {fake.other_scope: ["marketing.email"]}
    connector = connect(fake, audience=[person], purpose="marketing.sms", scopes=scopes)
    connector.once()
    assert fake.suppresses(person)
    connector.once()
    assert not cluster.is_out(person)


@each(Postmark)
def test_postmark_staff_suppression_and_complaint_record_are_opt_outs(fake, connect, cluster):
    connector, suppressed, complained = connect(fake).start(), new_email(), new_email()
    assert connector.deliver(fake.event(suppressed, minutes_ago(1), fake.scope, "Customer")) == 200
    complaint = {"RecordType": "SpamComplaint", "Email": complained, "BouncedAt": "2025-01-01T10:00:00Z"}
    assert connector.deliver(fake.sign(json.dumps(complaint))) == 200
    assert cluster.is_out(suppressed) and cluster.is_out(complained, "marketing.phone")


@each(Mailchimp)
def test_mailchimp_deleted_member_is_ignored(fake, connect, cluster):
    person = new_email()
    assert connect(fake).start().deliver(fake.event(person, minutes_ago(1), fake.scope, "delete")) == 200
    assert not cluster.is_out(person)


@each(Ses)
def test_ses_not_spam_report_is_ignored(fake, connect, cluster):
    person = new_email()
    hook = fake.complaint(person, minutes_ago(1), complaintFeedbackType="not-spam")
    assert connect(fake).start().deliver(hook) == 200
    assert not cluster.is_out(person)


@each(Twilio)
def test_twilio_messages_are_classified_and_doubtful_ones_listed(fake, connect, cluster):
    fake.hides_rows = True
    connector = connect(fake, phrases=["lopeta"], harmless_phrases=["ready for pickup"]).start()
    texts = {}
    for text in OPT_OUTS + UNRECOGNIZED + DOUBTFUL + HARMLESS:
        phone = new_phone()
        status, body = connector.request(fake.text(phone, minutes_ago(0), text))
        assert status == 200 and "<Response" in body
        assert cluster.is_out(phone) == (text in OPT_OUTS), text
        texts[fake.messages[-1][1]["sid"]] = text
    listed = connector.run("review", "twilio").stdout.split()
    sections, doubtful = [listed[: len(DOUBTFUL)], listed[len(DOUBTFUL) :]], set(listed)
    assert [set(map(texts.get, section)) for section in sections] == [set(DOUBTFUL), set(UNRECOGNIZED)]
    wait_until(lambda: int(connector.status().get("to_review", 0)) == len(doubtful), "the count is reported")
    connector.run("review", "twilio", "--dismiss", doubtful.pop())
    connector.kill()
    fake.hides_rows = False
    connector.once()
    assert set(connector.run("review", "twilio").stdout.split()) == doubtful


@each(Twilio)
def test_twilio_poll_of_delivered_message_keeps_newer_consent(fake, connect, cluster):
    fake.hides_rows = True
    connector, phone, elsewhere = connect(fake, numbers=[fake.scope]).start(), new_phone(), new_phone()
    assert connector.deliver(fake.unsubscribe(phone, minutes_ago(1))) == 200
    wait_until(lambda: cluster.opt_in(phone) or not cluster.is_out(phone), "the consent is newer")
    connector.kill()
    fake.unsubscribe(elsewhere, minutes_ago(1), fake.other_scope)
    fake.hides_rows = False
    connector.once()
    assert not cluster.is_out(phone) and not cluster.is_out(elsewhere)


class Application(Fake):
    reply = "<Response><Message>Goodbye</Message></Response>"

    def routes(self):
        return {"POST /sms": self.write}

    def authenticate(self, request):
        form, signature = dict(parse_qsl(request.body.decode())), request.headers["x-twilio-signature"]
        assert RequestValidator(self.key).validate(self.url + request.target, form, signature)

    def write(self, request):
        return 200, self.reply


@each(Twilio)
def test_twilio_message_is_recorded_and_forwarded(fake, connect, serve, cluster):
    fake.hides_rows = True
    application, phone = serve(Application), new_phone()
    application.key, application.write_faults = fake.key, [500]
    connector = connect(fake, forward_url=f"{application.url}/sms?brand=a").start()
    hook = fake.text(phone, minutes_ago(0), "Arrêt", OptOutType="STOP")
    assert connector.deliver(serve(Twilio).sign(hook.body)) == 401
    assert connector.deliver(hook) >= 500
    assert cluster.is_out(phone)
    assert connector.request(hook) == (200, application.reply)
    assert [request.body.decode() for request in application.requests] == [hook.body] * 2


@each(Twilio)
def test_twilio_forwarding_keeps_cookies_and_headers(fake, connect, serve):
    application = serve(Application)
    application.key, application.response_headers = fake.key, {"Set-Cookie": "step=2", "Content-Type": "text/xml"}
    connector = connect(fake, forward_url=f"{application.url}/sms").start()
    hook, headers = (
        fake.text(new_phone(), minutes_ago(0), "YES"),
        {"Cookie": "step=1", "I-Twilio-Idempotency-Token": "t"},
    )
    connection = HTTPConnection(connector.address, timeout=TIMEOUT)
    connection.request("POST", "/twilio", hook.body, hook.headers | headers)
    response = connection.getresponse()
    connection.close()
    assert {name: response.headers[name] for name in application.response_headers} == application.response_headers
    assert {name: application.requests[0].headers[name] for name in headers} == headers


@each(Twilio)
def test_twilio_full_review_section_keeps_likely_opt_outs_and_recovers(fake, connect):
    connector = connect(fake)
    section = connector.state / connector.name / "review-unrecognized"
    section.mkdir(parents=True)
    for number in range(10_000):
        (section / f"SM{number}").touch()
    os.utime(section / "SM0", (minutes_ago(4 * 24 * 60),) * 2)
    for text in ["My parcel is blue", "Wrong number"]:
        fake.text(new_phone(), minutes_ago(3 * 24 * 60), text)
    unrecognized, likely = (message["sid"] for _, message in fake.messages)
    connector.start()
    status = wait_until(lambda: "full" in (status := connector.status()).get("error", "") and status, "it is full")
    assert int(status["review_wait_ms"]) >= 4 * 86_400_000
    connector.kill()
    listed = connector.run("review", "twilio").stdout.split()
    assert listed[0] == likely and unrecognized not in listed
    for path in section.iterdir():
        path.unlink()
    connector.once()
    assert connector.run("review", "twilio").stdout.split() == [likely, unrecognized]


@each(Twilio)
def test_twilio_blocked_message_is_an_opt_out_that_keeps_later_consent(fake, connect, cluster):
    connector, phone = connect(fake, numbers=[fake.scope]), new_phone()
    fake.block(phone, minutes_ago(30))
    connector.once()
    assert cluster.is_out(phone)
    cluster.opt_in(phone, minutes_ago(20))
    fake.block(phone, minutes_ago(0))
    connector.once()
    assert not cluster.is_out(phone)


@each(Ses)
def test_ses_missing_contact_is_created_once_permitted(fake, connect, cluster):
    member, missing = new_email(), new_email()
    fake.members = [member]
    cluster.opt_out(member, missing)
    connector = connect(fake, audience=[missing, member])
    fake.write_faults = [lambda: 403 if fake.requests[-1].method == "POST" else None] * 100
    assert "may not create" in connector.run("--once", check=False).stderr
    assert fake.writes == [(member, fake.scope)]
    fake.write_faults = []
    assert connector.once()["suppressed"] == 1 and fake.suppresses(missing)
    assert connector.once()["imported"] == 0


@each(Ses)
def test_ses_tenant_complaint_is_polled_and_withheld_mail_is_ignored(fake, connect, cluster):
    complained, withheld = new_email(), new_email()
    fake.rows[complained, (COMPLAINT, "shop")] = minutes_ago(30)
    connector = connect(fake, tenants=["shop"]).start()
    assert connector.deliver(fake.complaint(withheld, time.time(), complaintSubType="OnTenantSuppressionList")) == 200
    wait_until(lambda: cluster.is_out(complained), "the complaint is imported")
    assert not cluster.is_out(withheld)


@each(Ses)
def test_ses_ended_subscription_is_reported(fake, connect):
    connector = connect(fake).start()
    fields = {"Type": "UnsubscribeConfirmation", "Token": "t", "SubscribeURL": f"{fake.sns.url}/?Token=t"}
    assert connector.deliver(fake.sign("The subscription has ended.", **fields)) == 200
    wait_until(lambda: "subscription" in connector.status().get("error", ""), "the end is reported")
    assert fake.sns.confirmed == []


@each(Ses)
def test_ses_renewed_credential_files_are_used(fake, connect, cluster):
    connector, person = connect(fake, access_key_id=None, access_key_id_file=fake.key_id), new_email()
    with fake.holding(lambda request: True) as held:
        connector.start()
        wait_until(lambda: held, "the first request is signed")
        fake.authenticate(held[0])
        # Only the held request may carry the old credentials.
        authenticate = fake.authenticate
        fake.authenticate = lambda request: request is held[0] or authenticate(request)
        fake.key_id, fake.key, fake.session_token = "AKIDRENEWED", new_secret(), new_secret()
        for name, value in {
            "access_key_id": fake.key_id,
            "api_key": fake.key,
            "session_token": fake.session_token,
        }.items():
            connector.write(f"{name}_file", value)
        fake.unsubscribe(person, minutes_ago(1))
    wait_until(lambda: cluster.is_out(person), "the poll succeeds")


class ContainerCredentials(Fake):
    def routes(self):
        return {"GET /credentials": lambda request: (200, self.credentials)}

    def authenticate(self, request):
        assert request.headers["authorization"] == self.key


@each(Ses)
def test_ses_role_uses_container_credentials(fake, connect, serve, cluster):
    agent, metadata, person = serve(ContainerCredentials), serve(Fake), new_email()
    agent.credentials = {"AccessKeyId": fake.key_id, "SecretAccessKey": fake.key, "Token": fake.session_token}
    agent.credentials["Expiration"] = rfc3339(time.time() + 3_600)
    connector = connect(fake, aws_role=True, access_key_id=None, api_key_file=None, session_token_file=None)
    connector.environment |= {
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{agent.url}/credentials",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": connector.write("token", agent.key),
        "AWS_METADATA_ENDPOINT": metadata.url,
    }
    fake.unsubscribe(person, minutes_ago(1))
    connector.once()
    assert cluster.is_out(person)
    assert len(agent.requests) == 1 and metadata.requests == []


@each(SendGrid)
def test_sendgrid_group_listing_without_paging_ends(fake, connect):
    fake.pages_groups = False
    for _ in range(4):
        fake.unsubscribe(new_email(), minutes_ago(30))
    assert connect(fake).once()["imported"] == 4


@each(Mailgun)
def test_mailgun_list_unsubscribe_and_tag_in_other_case_count_for_purpose(fake, connect, cluster):
    people = {new_email(): fake.mailing_list, new_email(): fake.scope.upper()}
    for person, scope in people.items():
        fake.unsubscribe(person, minutes_ago(30), scope)
    connect(fake).once()
    for person, scope in people.items():
        assert cluster.is_out(person) and not cluster.is_out(person, "marketing.phone"), scope
        assert cluster.lists(person) == {"mailgun"}


@each(Mailgun)
def test_mailgun_unsubscribe_with_failed_lookup_is_recorded(fake, connect, cluster):
    fake.read_faults = [401] * 1_000
    connector, person = connect(fake).start(), new_email()
    assert connector.deliver(fake.unsubscribe(person, minutes_ago(1))) == 200
    assert cluster.is_out(person) and not cluster.is_out(person, "marketing.phone")
    wait_until(lambda: connector.skipped() == {"failed_lookup": 1}, "the lookup is reported")
    assert "(failed_lookup)" in connector.run("status", check=False).stdout


@each(Postmark)
def test_postmark_bounced_address_is_not_written_again(fake, connect, cluster):
    person = new_email()
    fake.unsubscribe(person, minutes_ago(120), BOUNCE)
    cluster.opt_out(person)
    connector = connect(fake, audience=[person])
    connector.once()
    connector.age_ledger()
    connector.once()
    assert len(fake.writes) == 1 and cluster.lists(person) == set()


@each(Mailchimp)
def test_mailchimp_archived_member_is_imported_or_reported(fake, connect, cluster):
    unsubscribed, unknown = new_email(), new_email()
    fake.archived = {unsubscribed: "No longer interested", unknown: ""}
    assert connect(fake).once()["skipped"] == {"archived_member": 1}
    assert cluster.is_out(unsubscribed) and not cluster.is_out(unknown)


@each(Generic)
def test_webhook_id_changes_only_with_a_new_opt_out(fake, connect, cluster):
    person = new_email()
    cluster.opt_out(person)
    connector, fake.write_faults = connect(fake, audience=[person]), [503]
    connector.run("--once", check=False)
    connector.once()
    connector.once()
    cluster.opt_in(person)
    cluster.opt_out(person)
    connector.once()
    failed, retried, second = (request.headers["webhook-id"] for request in fake.requests)
    assert failed == retried != second
