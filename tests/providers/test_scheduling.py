"""The order of polls and writes, and rate limits."""

import re
import time

from fakes import Mailchimp, Postmark, SendGrid, Ses, each
from support import minutes_ago, new_email, wait_until


@each(Ses)
def test_poll_and_new_opt_out_overtake_backlog(fake, connect, cluster):
    new, polled, *backlog = fake.members = [new_email() for _ in range(60)]
    fake.page_size = 100
    cluster.opt_out(*backlog)
    connect(fake, audience=fake.members, max_share=1.0, requests_per_second=10).start()
    wait_until(lambda: fake.writes, "the backlog is being written")
    with fake.lock:
        cluster.opt_out(new)
        fake.unsubscribe(polled, time.time())
    wait_until(lambda: fake.suppresses(new) and cluster.is_out(polled), "both opt-outs arrive")
    assert not all(map(fake.suppresses, backlog))


@each(SendGrid)
def test_poll_and_new_opt_out_overtake_full_poll(fake, connect, cluster):
    new, polled = audience = [new_email(), new_email()]
    connector = connect(fake, audience=audience)
    connector.once()
    with fake.holding(lambda request: "spam_reports" in request.path and "start_time" not in request.query) as held:
        connector.start()
        wait_until(lambda: held, "the full poll is waiting")
        cluster.opt_out(new)
        fake.unsubscribe(polled, time.time())
        wait_until(lambda: fake.suppresses(new) and cluster.is_out(polled), "both opt-outs arrive")


@each(Mailchimp)
def test_opt_out_after_restart_does_not_wait_for_whole_audience(fake, connect, cluster):
    during_downtime, after_start, *_ = fake.members = [new_email() for _ in range(7)]
    connector = connect(fake, audience="provider")
    connector.once()
    cluster.opt_out(during_downtime)
    with fake.holding(lambda request: "status" not in request.query and request.query.get("offset") == "3") as held:
        connector.start()
        wait_until(lambda: held and fake.suppresses(during_downtime), "the earlier opt-out is written")
        cluster.opt_out(after_start)
        wait_until(lambda: fake.suppresses(after_start), "the new opt-out is written")


@each(Ses)
def test_connectors_of_one_account_share_rate_limit(fake, connect):
    connector = connect(fake, scopes={"offers": []}, requests_per_second=5)
    connector.add_sibling('"offers"', "{news = []}")
    fake.members = [new_email() for _ in range(30)]
    started_at = time.monotonic()
    connector.start()
    wait_until(lambda: len(fake.requests) > 12, "both connectors poll")
    # A lower bound, which a slow machine cannot violate.
    assert time.monotonic() - started_at >= 12 / 5


@each(Postmark)
def test_pause_survives_restart(fake, connect):
    fake.read_faults, fake.rate_limit = [429], lambda: (time.time() + 4, {"Retry-After": 4})
    connector = connect(fake).start()
    ledger = connector.state / connector.name / "ledger"
    # A new ledger starts with a pause of 0.
    wait_until(lambda: re.search(r'"paused":[1-9]', ledger.read_text()), "the pause is saved")
    connector.kill()
    # The fake rejects a retry before the end of the pause.
    connector.once()
    assert len(fake.requests) >= 2


@each(Mailchimp, SendGrid)
def test_failed_page_is_retried_without_starting_over(fake, connect):
    for _ in range(7):
        fake.unsubscribe(new_email(), minutes_ago(30))

    def fail_second_page():
        if fake.requests[-1].query.get("offset") == "3":
            fake.read_faults.clear()
            return 400

    fake.read_faults = [fail_second_page] * 100
    summary = connect(fake).once()
    assert (summary["imported"], summary["skipped"], fake.full_polls) == (7, {"retried_page": 1}, 1)
