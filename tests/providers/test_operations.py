"""Unmapped scopes, health endpoints, `sync test` and upgrades."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from fakes import EMAIL, Generic, Mailgun, SendGrid, Ses, Twilio, each
from support import TIMEOUT, fetch, minutes_ago, new_email, new_phone, wait_until


@each(Ses)
def test_unmapped_scope_withholds_write_until_direct_opt_out(fake, connect, cluster):
    [person] = fake.members = [new_email()]
    fake.unsubscribe(person, minutes_ago(30), fake.other_scope)
    connector = connect(fake, name="topics", audience="provider")
    assert ("withhold", person) in connector.planned()
    connector.start()
    wait_until(lambda: "`scopes` maps offers" in connector.status().get("error", ""), "the scope is reported")
    assert connector.skipped() == {"unmapped_scope": 1, "withheld": 1}
    assert cluster.is_out(person) and cluster.lists(person) == {"topics-unmapped"}
    assert fake.writes == []
    cluster.opt_out(person)
    wait_until(lambda: fake.suppresses(person), "the direct opt-out is written")


@each(SendGrid)
def test_unmapped_scope_is_unhealthy_until_mapped(fake, connect, cluster):
    person = new_email()
    fake.unsubscribe(person, minutes_ago(30), fake.other_scope)
    connector = connect(fake, audience=[person], scopes={})
    assert connector.run("--once", check=False).returncode == 2
    connector.edit("scopes = {}", 'scopes = {8 = ["marketing.sms"]}')
    assert connector.once()["error"] == "" and fake.writes == []
    connector.edit('["marketing.sms"]', '["marketing"]')
    assert connector.once()["suppressed"] == 1


@each(SendGrid)
def test_failing_poll_affects_only_healthz(fake, connect):
    connector = connect(fake).start()

    def probe(name):
        return fetch(f"http://{connector.address}/{name}")[0]

    wait_until(lambda: probe("healthz") == 200, "the connector is healthy")
    fake.read_faults = [401] * 1_000
    wait_until(lambda: probe("healthz") == 503, "the connector is unhealthy")
    assert probe("livez") == probe("readyz") == 200


@each(SendGrid)
def test_health_listener_serves_probes_without_webhooks(fake, connect):
    connector = connect(fake)
    connector.edit("[webhooks]", "[health]")
    connector.edit(f'public_url = "{fake.public_url}"', "")
    connector.start()
    wait_until(lambda: fetch(f"http://{connector.address}/healthz")[0] == 200, "the connector is healthy")
    assert connector.deliver(fake.event(new_email(), minutes_ago(1), fake.scope)) == 404


def round_trip(connector, address):
    output = connector.run("test", connector.name, "--address", address, "-o", "json", private=True).stdout
    assert connector.fake.key not in output
    return [json.loads(line)["step"] for line in output.splitlines()]


@each(*EMAIL, Generic)
def test_round_trip_writes_only_its_address(fake, connect, cluster):
    person, other = fake.members = [new_email(), new_email()]
    cluster.opt_out(other)
    connector = connect(fake, audience=[other])
    polled = ["check", "list", "opt out", "write", "read back", "import", "webhook"]
    assert round_trip(connector, person) == (
        ["check", "opt out", "write", "read back"] if fake.kind == "webhook" else polled
    )
    assert fake.writes == [(person, fake.scope)]
    assert cluster.lists(person) == {f"{connector.name}-test"}


@each(Twilio)
def test_round_trip_without_audience_waits_for_reply(fake, connect, cluster):
    phone = new_phone()
    with ThreadPoolExecutor() as pool:
        steps = pool.submit(round_trip, connect(fake), phone)
        wait_until(lambda: fake.requests, "the messages are listed")
        fake.unsubscribe(phone, minutes_ago(0))
        assert steps.result() == ["check", "list", "wait", "read back", "import", "webhook"]
    assert cluster.is_out(phone)


@each(SendGrid)
def test_ledger_of_previous_format_opens_whole(fake, connect, cluster):
    connector = connect(fake, audience=[new_email()])
    ledger = connector.state / connector.name / "ledger"
    ledger.parent.mkdir(parents=True)
    ledger.write_text((Path(__file__).parent / "golden.ledger").read_text())
    assert connector.once()["skipped"] == {}
    # The same check detects a record that cannot be read.
    ledger.write_text('{"entry":0}\n' + ledger.read_text())
    assert connector.once()["skipped"] == {"damaged_state": 1}


@each(Twilio)
def test_added_number_is_read_from_the_start(fake, connect, cluster):
    phone = fake.new_person()
    fake.unsubscribe(phone, minutes_ago(3_000), fake.other_scope)
    connector = connect(fake, numbers=[fake.scope])
    assert connector.once()["imported"] == 0
    connector.edit(f'["{fake.scope}"]', f'["{fake.scope}", "{fake.other_scope}"]')
    assert connector.once()["imported"] == 1 and cluster.is_out(phone)


@each(SendGrid)
def test_failed_single_run_is_reported_and_imports_the_other_lists(fake, connect, cluster):
    connector, person = connect(fake, name="failing"), new_email()
    connector.once()
    fake.unsubscribe(person, minutes_ago(1))
    fake.read_faults = [403]
    assert connector.run("--once", check=False).returncode == 1
    assert "HTTP 403" in connector.status()["error"] and cluster.is_out(person)


@each(SendGrid)
def test_audience_is_written_without_display_names_and_must_not_be_empty(fake, connect, cluster):
    person = new_email()
    cluster.opt_out(person)
    connector = connect(fake, audience=[f"Ada <{person}>"])
    connector.once()
    assert fake.writes == [(person, fake.scope)]
    connector.write("audience.csv", "email\n")
    assert connector.run("--once", check=False).returncode == 2


@each(Mailgun)
def test_mailgun_unsubscribe_without_a_record_counts_for_its_own_tag(fake, connect, cluster):
    connector, person = connect(fake, scopes={fake.other_scope: ["marketing.sms"]}).start(), new_email()
    assert connector.deliver(fake.event(person, minutes_ago(1), fake.other_scope)) == 200
    assert cluster.is_out(person, "marketing.sms") and not cluster.is_out(person)


@each(Generic)
def test_event_type_that_suggests_an_opt_out_is_counted(fake, connect):
    connector = connect(fake, name="typed").start()
    for kind in ["null", '"contact.unsubscribed"', '"delivered"']:
        assert connector.deliver(fake.sign(f'{{"type": {kind}}}')) == 200
    wait_until(lambda: connector.skipped() == {"unknown_type": 2}, "the events are reported")


@each(Generic)
def test_new_receiver_gets_the_existing_opt_outs(fake, connect, serve, cluster):
    person, other = new_email(), serve(Generic)
    other.key = fake.key
    cluster.opt_out(person)
    connector = connect(fake, audience=[person])
    connector.once()
    connector.edit(fake.url, other.url)
    assert [connector.once()["suppressed"] for _ in range(2)] == [1, 0]
    assert other.suppresses(person)


@each(Generic)
def test_write_without_a_response_does_not_delay_a_new_opt_out(fake, connect, cluster):
    first, second = audience = [new_email(), new_email()]
    arrived, released, handle = Event(), Event(), fake.handle

    def hang_for_first(request):
        if first.encode() in request.body:
            arrived.set()
            released.wait(2 * TIMEOUT)
        return handle(request)

    fake.handle = hang_for_first
    cluster.opt_out(first)
    connect(fake, audience=audience).start()
    assert arrived.wait(TIMEOUT)
    cluster.opt_out(second)
    wait_until(lambda: fake.suppresses(second), "the second opt-out is written")
    released.set()
    wait_until(lambda: fake.suppresses(first), "the first opt-out is written")


@each(Ses)
def test_second_unsubscribe_in_a_large_list_is_found_between_full_runs(fake, connect, cluster):
    person, page = new_email(), fake.page
    padding = [{"EmailAddress": f"other{number}@example.com"} for number in range(5_001)]

    def padded_page(name, items, token):
        """Adds the other contacts to the first unfiltered listing."""
        status, body = page(name, items, token)
        if name == "Contacts":
            body[name], padding[:] = body[name] + padding, []
        return status, body

    def list_contacts(request):
        bodies.append(request.body)
        return Ses.list_contacts(fake, request)

    bodies, fake.page, fake.list_contacts, fake.members = [], padded_page, list_contacts, [person]
    fake.unsubscribe(person, minutes_ago(30))
    connector = connect(fake, name="large").start()
    wait_until(lambda: cluster.is_out(person), "the unsubscribe is imported")
    cluster.opt_in(person)
    wait_until(lambda: int(connector.status().get("drift", 0)) == 1, "the drift is reported")
    fake.resubscribe(person, minutes_ago(0))
    wait_until(lambda: int(connector.status().get("drift", 0)) == 0, "the resubscribe is found")
    fake.unsubscribe(person, minutes_ago(0))
    wait_until(lambda: cluster.is_out(person), "the second unsubscribe is imported")
    assert any(b"TopicFilter" in body for body in bodies)
