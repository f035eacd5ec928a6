"""A dry run lists exactly the writes of the real run that follows it."""

import json
import os
import random

import pytest
from fakes import EMAIL, Mailchimp, Postmark, SendGrid, each
from fakes.base import COMPLAINT, EVERYTHING
from support import minutes_ago, new_email


def change_at_random(rng, fake, cluster, people, is_first):
    scopes = [fake.scope, fake.other_scope, fake.other_scope, EVERYTHING, COMPLAINT]
    scopes = {Mailchimp: [fake.scope], Postmark: [fake.scope, COMPLAINT]}.get(type(fake), scopes)
    scopes += ["9", "9"] if isinstance(fake, SendGrid) else []
    for person in people:
        if rng.random() < 0.5 and person in fake.members:
            fake.rows[person, rng.choice(scopes)] = minutes_ago(rng.randrange(10, 60))
        if rng.random() < 0.4:
            # The cluster rejects a consent that is older than a recorded opt-out.
            cluster.opt_in(person, minutes_ago(rng.randrange(10, 60)) if is_first else None)
        if rng.random() < 0.2:
            cluster.opt_out(person, purpose=rng.choice(["marketing", "marketing.email", "marketing.sms"]))
    for _ in range(2):
        cluster.link(*rng.sample(people, 2))


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", 1))))
@each(*EMAIL)
def test_dry_run_lists_exactly_the_writes(fake, connect, cluster, seed):
    rng, people = random.Random(f"{fake.kind} {seed}"), [new_email() for _ in range(20)]
    # Three addresses have no contact, and two are outside the audience.
    fake.members, audience = people[3:], people[:-2]
    mapping = rng.choice([None, [], ["marketing.email"], ["marketing.sms"]])
    scopes = {} if mapping is None else {fake.other_scope: mapping}
    if isinstance(fake, SendGrid):
        # A second connector writes to group 10, and group 9 is unmapped.
        fake.groups |= {"9", "10"}
        scopes["10"] = []
    connector = connect(fake, audience=audience, scopes=scopes, max_share=1.0)
    targets = {connector.name: fake.scope, "sibling": "10"}
    if isinstance(fake, SendGrid):
        connector.add_sibling(10, '{7 = [], 8 = ["marketing.email"]}')
    total = 0
    for is_first in [True, False]:
        change_at_random(rng, fake, cluster, people[:3] + people[4:], is_first)
        # This person has no row at the provider, so every seed has a write.
        cluster.opt_out(people[3])
        rows = map(json.loads, connector.run("--dry-run", "--show-identifiers", "-o", "json").stdout.splitlines())
        planned = [(row["identifier"], targets[row["connector"]]) for row in rows if row.get("action") == "suppress"]
        assert len(fake.writes) == total
        result = connector.run("--once", "-o", "json", check=False)
        assert result.returncode == 0 or "writes are withheld" in result.stdout, result.stderr
        assert sorted(fake.writes[total:]) == sorted(planned)
        total = len(fake.writes)
    assert total
