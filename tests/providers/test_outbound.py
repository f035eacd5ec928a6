"""Suppression at the provider."""

import re

from fakes import EMAIL, Generic, Mailchimp, Mailgun, Postmark, SendGrid, Ses, each
from support import minutes_ago, new_email, wait_until


def members(fake, count):
    fake.members = [new_email() for _ in range(count)]
    return list(fake.members)


@each(*EMAIL, Generic)
def test_opt_out_is_suppressed_once_and_echo_is_ignored(fake, connect, cluster):
    earlier, later, sibling, _ = audience = members(fake, 4)
    cluster.opt_out(earlier)
    connector = connect(fake, audience=audience).start()
    wait_until(lambda: fake.suppresses(earlier), "the earlier opt-out is written")
    cluster.opt_out(new_email())
    cluster.opt_out(sibling, purpose="marketing.sms")
    cluster.opt_out(later, purpose="marketing")
    wait_until(lambda: (later, fake.scope) in fake.writes and len(fake.echoes) >= 2, "the later opt-out is written")
    assert {connector.deliver(echo) for echo in fake.echoes} == {200}
    connector.kill()
    connector.once()
    assert cluster.lists(earlier) == cluster.lists(later) == set()
    assert set(fake.writes) == {(earlier, fake.scope), (later, fake.scope)}
    # The generic webhook has at-least-once delivery.
    assert len(fake.writes) == 2 or fake.kind == "webhook"


@each(*EMAIL)
def test_consent_after_write_is_reported_as_drift(fake, connect, cluster):
    person, _ = audience = members(fake, 2)
    cluster.opt_out(person)
    connector = connect(fake, audience=audience)
    assert connector.once()["suppressed"] == 1
    cluster.opt_in(person)
    summary = connector.once()
    assert (summary["identifiers"], summary["imported"], summary["suppressed"], summary["drift"]) == (2, 0, 0, 1)
    assert connector.planned() == {("drift", person)}
    assert connector.run("drift", connector.name, private=True).stdout.split() == [person]
    assert fake.suppresses(person) and not cluster.is_out(person)


@each(*EMAIL)
def test_resubscribe_without_consent_is_suppressed_again(fake, connect, cluster):
    [person] = audience = members(fake, 1)
    fake.unsubscribe(person, minutes_ago(30))
    connector = connect(fake, audience=audience, full_run="1s").start()
    wait_until(lambda: cluster.is_out(person), "the unsubscribe is imported")
    assert connector.deliver(fake.resubscribe(person, minutes_ago(0))) == 200
    wait_until(lambda: fake.suppresses(person), "the address is suppressed again")
    assert cluster.is_out(person)


@each(*EMAIL, Generic)
def test_write_with_errors_and_rejected_address_is_retried(fake, connect, cluster):
    rejected, *accepted = audience = members(fake, 3)
    cluster.opt_out(*audience)
    fake.write_faults, fake.rejected = [429, "applied"], {rejected}
    connect(fake, audience=audience, poll="1s").start()
    wait_until(lambda: all(map(fake.suppresses, accepted)), "the accepted addresses are written")
    fake.rejected = set()
    wait_until(lambda: fake.suppresses(rejected), "the rejected address is written")
    assert not fake.write_faults
    assert not any(map(cluster.lists, audience))


@each(SendGrid, Ses, Generic)
def test_consent_before_retry_cancels_write(fake, connect, cluster):
    consenting, sentinel = audience = members(fake, 2)
    cluster.opt_out(consenting)
    fake.write_faults = [lambda: cluster.opt_in(consenting) or 503]
    connect(fake, audience=audience).start()
    wait_until(lambda: not fake.write_faults, "the first write fails")
    cluster.opt_out(sentinel)
    wait_until(lambda: fake.suppresses(sentinel), "the next opt-out is written")
    assert fake.writes == [(sentinel, fake.scope)]


@each(*EMAIL)
def test_write_applied_during_kill_is_not_imported(fake, connect, cluster):
    [person] = audience = members(fake, 1)
    cluster.opt_out(person)
    connector = connect(fake, audience=audience)
    fake.write_faults = [connector.kill]
    with fake.lock:
        connector.start()
    wait_until(lambda: fake.suppresses(person), "the write is applied")
    cluster.opt_in(person)
    assert connector.once()["drift"] == 1
    assert not cluster.is_out(person) and cluster.lists(person) == set()


@each(SendGrid, Mailgun, Postmark, Ses)
def test_unsubscribe_just_after_write_is_not_an_echo(fake, connect, cluster):
    [person] = audience = members(fake, 1)
    cluster.opt_out(person)
    connector = connect(fake, audience=audience).start()
    wait_until(lambda: fake.suppresses(person), "the opt-out is written")
    assert connector.deliver(fake.unsubscribe(person, minutes_ago(0))) == 200
    assert cluster.lists(person) == {connector.name}


@each(Mailgun, Mailchimp, Ses)
def test_provider_audience_is_read_from_every_page(fake, connect, cluster):
    members(fake, 7)
    fake.members.append(new_email().capitalize())
    cluster.opt_out(*(person.lower() for person in fake.members[1:]))
    summary = connect(fake, audience="provider").once()
    assert (summary["identifiers"], summary["suppressed"]) == (8, 7)
    assert sorted(fake.writes) == sorted((person, fake.scope) for person in fake.members[1:])


@each(Mailgun, Ses)
def test_write_keeps_other_scopes(fake, connect, cluster):
    [person] = audience = members(fake, 1)
    fake.unsubscribe(person, minutes_ago(30), fake.other_scope)
    cluster.opt_out(person)
    connect(fake, audience=audience, scopes={fake.other_scope: []}).once()
    assert set(fake.rows) == {(person, fake.scope), (person, fake.other_scope)}


@each(Mailchimp)
def test_missing_contacts_are_not_created_and_trip_brake_only_once(fake, connect, cluster):
    [member], missing = members(fake, 1), [new_email() for _ in range(11)]
    cluster.opt_out(*missing)
    connector = connect(fake, audience=[member, *missing])
    assert "max_share" in connector.run("--once", check=False).stderr
    connector.run("confirm", connector.name, 11)
    assert connector.once()["skipped"] == {"missing_contact": 11}
    cluster.opt_out(member)
    assert connector.once()["suppressed"] == 1
    assert fake.writes == [(member, fake.scope)]


@each(Postmark)
def test_large_audience_is_written_in_batches(fake, connect, cluster):
    audience = members(fake, 55)
    cluster.opt_out(*audience)
    assert connect(fake, audience=audience, max_share=1.0).once()["suppressed"] == 55
    assert all(map(fake.suppresses, audience))


@each(SendGrid)
def test_default_deny_is_not_suppressed(fake, connect, cluster):
    silent, opted_out = audience = members(fake, 2)
    cluster.opt_out(opted_out, purpose="ai_training")
    assert cluster.reason(silent, "ai_training") == "default_deny"
    connect(fake, audience=audience, purpose="ai_training").once()
    assert fake.writes == [(opted_out, fake.scope)]


@each(SendGrid)
def test_audience_file_change_is_found_by_refresh(fake, connect, cluster):
    first, added = members(fake, 2)
    cluster.opt_out(first, added)
    connector = connect(fake, audience=[first], refresh="1s").start()
    wait_until(lambda: fake.suppresses(first), "the first address is written")
    connector.write("audience.csv", f"email\n{first}\n{added}\n")
    wait_until(lambda: fake.suppresses(added), "the added address is written")


@each(SendGrid)
def test_dry_run_lists_changes_and_writes_nothing(fake, connect, cluster):
    unsubscribed, opted_out, _ = audience = members(fake, 3)
    fake.unsubscribe(unsubscribed, minutes_ago(30))
    cluster.opt_out(opted_out)
    connector = connect(fake, audience=audience)
    assert connector.planned() == {("import", unsubscribed), ("suppress", opted_out)}
    connector.run("--dry-run")
    assert fake.writes == [] and not cluster.is_out(unsubscribed)
    assert not connector.state.exists()


@each(SendGrid)
def test_brake_holds_writes_until_confirmed(fake, connect, cluster):
    audience = members(fake, 20)
    cluster.opt_out(*audience[:11])
    connector = connect(fake, name="braked", audience=audience).start()
    status = wait_until(lambda: (status := connector.status()).get("error") and status, "the brake is reported")
    assert re.search(r"refrain sync confirm braked 11\b", status["error"])
    assert int(status["pending"]) == 11
    assert connector.run("status", check=False).returncode == 2
    assert connector.planned() == {("suppress", person) for person in audience[:11]}
    assert fake.writes == []
    connector.run("confirm", "braked", 11)
    wait_until(lambda: len(fake.writes) == 11, "the confirmed run is written")
    cluster.opt_in(audience[0])
    wait_until(lambda: int(connector.status().get("drift", 0)) == 1, "the drift is reported")
    assert not connector.status().get("error")


@each(SendGrid)
def test_brake_with_smaller_confirmation_holds_writes(fake, connect, cluster):
    audience = members(fake, 30)
    cluster.opt_out(*audience)
    connector = connect(fake, audience=audience)
    assert "refrain sync confirm sendgrid 30" in connector.run("--once", check=False).stderr
    connector.run("confirm", "sendgrid", 11, check=False)
    assert connector.run("--once", check=False).returncode != 0
    assert fake.writes == []
