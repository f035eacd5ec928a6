"""Behavior that is specific to one provider."""

import json
from urllib.parse import parse_qsl

from fakes import Fake, Mailchimp, Mailgun, Postmark, SendGrid, Ses, Twilio, each
from fakes.base import EVERYTHING
from support import minutes_ago, new_email, new_phone, wait_until
from twilio.request_validator import RequestValidator

OPT_OUTS = ["stop", "STOPALL", "Quit.", "end", "revoke", "Opt out", "opt-out", "OPTOUT", "cancel", " Unsubscribe\n"]
OPT_OUTS += ["Please STOP!!", "stop texting me", "Remove me", "do not contact me", "Take me off your list", "Basta!"]
DOUBTFUL = ["cancel my appointment", "don't unsubscribe me", "Wrong number", 'Liked "Sale! Reply STOP to opt out"']
HARMLESS = ["Thanks, see you then", "YES", "START", "HELP", "Nice weekend", ""]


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
    connector, doubtful = connect(fake, phrases=["basta"]).start(), set()
    for text in OPT_OUTS + DOUBTFUL + HARMLESS:
        phone = new_phone()
        status, body = connector.request(fake.text(phone, minutes_ago(0), text))
        assert status == 200 and "<Response" in body
        assert cluster.is_out(phone) == (text in OPT_OUTS), text
        if text in DOUBTFUL:
            doubtful.add(fake.messages[-1][1]["sid"])
    assert set(connector.run("review", "twilio").stdout.split()) == doubtful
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
