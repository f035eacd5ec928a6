"""Opt-outs from webhooks and polls."""

import time

from fakes import ALL, EMAIL, Generic, Mailchimp, Mailgun, Postmark, SendGrid, Ses, Twilio, each
from fakes.base import BOUNCE, COMPLAINT, EVERYTHING
from support import minutes_ago, wait_until


@each(*ALL)
def test_webhook_unsubscribe_is_recorded_before_response(fake, connect, cluster):
    fake.hides_rows = True
    connector = connect(fake, scopes={fake.other_scope: ["marketing.sms"]}).start()
    own, other, bounced = (fake.new_person() for _ in range(3))
    assert connector.deliver(fake.unsubscribe(own, minutes_ago(1))) == 200
    assert cluster.is_out(own)
    assert cluster.lists(own) == {connector.name}
    assert connector.deliver(fake.resubscribe(own, minutes_ago(0))) == 200
    assert cluster.is_out(own)
    assert connector.deliver(fake.unsubscribe(other, minutes_ago(1), fake.other_scope)) == 200
    assert cluster.is_out(other, "marketing.sms") and not cluster.is_out(other)
    assert connector.deliver(fake.unsubscribe(bounced, minutes_ago(1), BOUNCE)) == 200
    assert not cluster.is_out(bounced, "marketing")


@each(*EMAIL)
def test_webhook_outside_own_scope_uses_fallback_purposes(fake, connect, cluster):
    fake.hides_rows = True
    connector = connect(fake).start()
    for scope in [fake.scope, fake.other_scope, COMPLAINT, *([] if fake.kind == "mailchimp" else [EVERYTHING])]:
        person = fake.new_person()
        assert connector.deliver(fake.unsubscribe(person, minutes_ago(1), scope)) == 200
        assert cluster.is_out(person), scope
        assert cluster.is_out(person, "marketing.phone") == (scope != fake.scope), scope


@each(*EMAIL, Generic)
def test_webhook_retried_late_keeps_newer_consent(fake, connect, cluster):
    fake.hides_rows = True
    connector, person = connect(fake).start(), fake.new_person()
    late = fake.unsubscribe(person, minutes_ago(30))
    cluster.opt_in(person, minutes_ago(20))
    for _ in range(2):
        assert connector.deliver(late) == 200
        assert not cluster.is_out(person)
    assert connector.deliver(fake.unsubscribe(person, minutes_ago(10))) == 200
    assert connector.deliver(late) == 200
    assert cluster.is_out(person)


@each(SendGrid)
def test_webhook_retried_late_keeps_repeated_consent(fake, connect, cluster):
    person = fake.new_person()
    cluster.opt_in(person, minutes_ago(30))
    cluster.opt_in(person, minutes_ago(10))
    assert connect(fake).start().deliver(fake.event(person, minutes_ago(20), fake.scope)) == 200
    assert not cluster.is_out(person)


@each(Twilio, Generic)
def test_webhook_without_time_replayed_after_restart_keeps_newer_consent(fake, connect, cluster):
    fake.hides_rows = True
    connector, person = connect(fake, time_path=None).start(), fake.new_person()
    hook = fake.unsubscribe(person, minutes_ago(0))
    assert connector.deliver(hook) == 200
    assert cluster.is_out(person)
    wait_until(lambda: cluster.opt_in(person) or not cluster.is_out(person), "the consent is newer")
    connector.kill()
    assert connector.start().deliver(hook) == 200
    assert not cluster.is_out(person)


@each(*EMAIL, Twilio)
def test_first_poll_imports_every_page_except_bounces(fake, connect, cluster):
    scopes = {Twilio: [fake.scope], Postmark: [fake.scope, COMPLAINT], Mailchimp: [fake.scope]}
    scopes = scopes.get(type(fake), [fake.scope, COMPLAINT, EVERYTHING])
    people = {fake.new_person(): scope for scope in scopes for _ in range(7)}
    for person, scope in people.items():
        fake.unsubscribe(person, minutes_ago(100_000), scope)
    bounced, consented = fake.new_person(), fake.new_person()
    fake.unsubscribe(bounced, minutes_ago(30), BOUNCE)
    fake.unsubscribe(consented, minutes_ago(30))
    cluster.opt_in(consented, minutes_ago(20))
    connector = connect(fake)
    assert connector.once()["imported"] >= len(people)
    for person, scope in people.items():
        assert cluster.is_out(person), scope
        assert cluster.is_out(person, "marketing.phone") == (scope != fake.scope), scope
    assert not cluster.is_out(bounced) and not cluster.is_out(consented)
    assert connector.once()["imported"] == 0


@each(*EMAIL, Twilio)
def test_poll_after_errors_finds_lost_webhook(fake, connect, cluster):
    first, lost = fake.new_person(), fake.new_person()
    fake.unsubscribe(first, minutes_ago(30))
    fake.read_faults = [503, None, 429]
    connect(fake).start()
    wait_until(lambda: cluster.is_out(first), "the first poll is imported")
    fake.unsubscribe(lost, int(time.time()))
    wait_until(lambda: cluster.is_out(lost) and not fake.read_faults, "a later poll is imported")


@each(SendGrid, Mailgun, Postmark, Twilio)
def test_poll_with_second_unsubscribe_revokes_older_consent(fake, connect, cluster):
    connector, person = connect(fake), fake.new_person()
    fake.unsubscribe(person, minutes_ago(30))
    connector.once()
    cluster.opt_in(person, minutes_ago(20))
    fake.unsubscribe(person, minutes_ago(1))
    connector.once()
    assert cluster.is_out(person)


@each(Mailchimp, Ses)
def test_poll_after_contact_edit_keeps_consent(fake, connect, cluster):
    connector, person = connect(fake), fake.new_person()
    fake.unsubscribe(person, minutes_ago(30))
    connector.once()
    cluster.opt_in(person, minutes_ago(20))
    fake.rows[person, fake.scope] = minutes_ago(1)
    connector.once()
    assert not cluster.is_out(person)
