"""Writes and polls that are disturbed by slow providers, other connectors and edits."""

import time

from fakes import Generic, Mailchimp, Mailgun, SendGrid, Ses, each
from support import minutes_ago, new_email, rfc3339, wait_until


def edit_member(fake, address, at):
    """Makes Mailchimp report a later edit of a member, without changing the time of the unsubscribe."""
    original = fake.list_members

    def list_members(request):
        status, body = original(request)
        for member in body["members"]:
            if member["email_address"] == address:
                member["last_changed"] = rfc3339(at)
        return status, body

    fake.list_members = list_members


@each(Generic)
def test_conflict_for_one_address_does_not_block_others(fake, connect, cluster):
    first, second = audience = sorted([new_email(), new_email()])
    cluster.opt_out(*audience)
    fake.write_faults = [lambda: 409 if first.encode() in fake.requests[-1].body else None] * 100
    connect(fake, audience=audience).start()
    wait_until(lambda: fake.suppresses(second), "the second address is written")


@each(Generic)
def test_second_opt_out_during_downtime_is_sent(fake, connect, cluster):
    person = new_email()
    connector = connect(fake, audience=[person])
    for change in [cluster.opt_out, cluster.opt_in, cluster.opt_out]:
        change(person)
        connector.once()
    assert len(fake.writes) == 2


@each(Generic)
def test_unsubscribe_between_two_writes_is_not_an_echo(fake, connect, cluster):
    person = new_email()
    cluster.opt_out(person)
    connector = connect(fake, audience=[person])
    connector.once()
    connector.age_ledger()
    cluster.opt_in(person)
    connector.start()
    wait_until(lambda: int(connector.status().get("drift", 0)) == 1, "the drift is reported")
    cluster.opt_out(person)
    wait_until(lambda: len(fake.writes) == 2, "the second opt-out is written")
    assert connector.deliver(fake.event(person, minutes_ago(30), fake.scope)) == 200
    assert cluster.lists(person) == {connector.name}


@each(Mailgun)
def test_slowly_prepared_write_is_not_imported(fake, connect, cluster):
    audience = [new_email() for _ in range(8)]
    cluster.opt_out(*audience)
    connector = connect(fake, audience=audience, requests_per_second=1)
    assert connector.once()["suppressed"] == 8
    connector.config.write_text(connector.config.read_text().replace("per_second = 1\n", "per_second = 1000\n"))
    assert connector.once()["imported"] == 0


@each(Ses)
def test_two_connectors_do_not_overwrite_each_other(fake, connect, cluster):
    [person] = fake.members = [new_email()]
    cluster.opt_out(person)
    connector = connect(fake, audience=[person], scopes={"offers": []}, requests_per_second=4, poll="1h")
    connector.add_sibling('"offers"', "{news = []}")
    connector.start()
    wait_until(lambda: len(fake.rows) == 2 or fake.violations, "both topics are written")


@each(SendGrid)
def test_importing_the_scope_of_another_connector_is_rejected(fake, connect):
    connector = connect(fake, audience=[new_email()], scopes={"99": ["marketing.sms"]})
    connector.add_sibling(99, f"{{{fake.scope} = []}}")
    assert "another connector writes to `99`" in connector.run("--dry-run", check=False).stderr


@each(Mailchimp)
def test_edit_after_consent_does_not_revoke_it(fake, connect, cluster):
    person = new_email()
    connector = connect(fake)
    connector.once()
    # Moves the previous poll into the past, so that the next one covers the events below.
    with (connector.state / connector.name / "ledger").open("a") as ledger:
        ledger.write(f'{{"polled":{minutes_ago(60) * 1000}}}\n')
    fake.hides_rows, fake.read_faults = True, [403]
    connector.config.write_text(connector.config.read_text().replace('poll = "1s"', 'poll = "1h"'))
    assert connector.start().deliver(fake.unsubscribe(person, minutes_ago(30))) == 200
    connector.kill()
    fake.hides_rows, fake.read_faults = False, []
    cluster.opt_in(person, minutes_ago(20))
    edit_member(fake, person, minutes_ago(10))
    connector.once()
    assert not cluster.is_out(person)


@each(Mailchimp)
def test_second_unsubscribe_without_webhooks_is_found(fake, connect, cluster):
    person = new_email()
    fake.unsubscribe(person, minutes_ago(30))
    connector = connect(fake)
    connector.once()
    cluster.opt_in(person)
    fake.unsubscribe(person, time.time() + 10)
    connector.once()
    assert cluster.is_out(person)


@each(Mailchimp)
def test_row_skipped_by_one_listing_is_not_dated_anew(fake, connect, cluster):
    person = new_email()
    fake.unsubscribe(person, minutes_ago(30))
    connector = connect(fake)
    connector.once()
    cluster.opt_in(person, minutes_ago(20))
    edit_member(fake, person, minutes_ago(10))
    # The first request lists recent unsubscribes, and the second lists all of them.
    fake.read_faults = [None, *(lambda hide=hide: setattr(fake, "hides_rows", hide) for hide in [True, False])]
    connector.once()
    fake.hides_rows, fake.read_faults = False, []
    connector.once()
    assert not cluster.is_out(person)
