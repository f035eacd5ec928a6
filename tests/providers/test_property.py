"""Convergence of three providers and three nodes under faults."""

import os
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import Cluster
from fakes import Mailchimp, Postmark, SendGrid
from support import minutes_ago, new_email, wait_until

PEOPLE = 24
FAULTS = {"duplicate", "late", "reordered", "lost", "echo", "kill", "no quorum"}


class History:
    """Performs people's acts and delivers the webhooks unreliably. A person's last act decides."""

    def __init__(self, rng, cluster, connectors, people):
        self.rng, self.cluster, self.connectors = rng, cluster, connectors
        self.acts = {person: [] for person in people}
        self.queue, self.faults, self.delivered = [], Counter(), {}
        self.clock = minutes_ago(60)

    def perform(self, person, act):
        self.clock += 2
        if act == "consent":
            # A direct opt-out counts from its receipt, so the following consent cannot be backdated.
            self.cluster.opt_in(person, None if "opt-out" in self.acts[person] else self.clock)
        elif act == "opt-out":
            self.cluster.opt_out(person)
        else:
            connector = self.connectors[act]
            hook = connector.fake.unsubscribe(person, self.clock)
            # Mailchimp's list has no time of unsubscribing, so a poll cannot detect a second one.
            is_detectable = act != "mailchimp" or act not in self.acts[person]
            if self.rng.random() < 0.25 and is_detectable:
                self.faults["lost"] += 1
            else:
                self.queue.append((connector, hook, person, self.clock, len(self.acts[person])))
        self.acts[person].append(act)

    def deliver_one(self):
        for connector in self.connectors.values():
            while connector.fake.echoes:
                self.queue.append((connector, connector.fake.echoes.pop(), None, 0, 0))
        if not self.queue:
            return
        connector, hook, person, at, index = item = self.rng.choice(self.queue)
        status = connector.deliver(hook)
        assert status in (200, 503)
        if status == 503:
            return
        if self.rng.random() < 0.7:
            self.queue.remove(item)
        if person is None:
            self.faults["echo"] += 1
            return
        self.faults["duplicate"] += at in self.delivered
        self.faults["reordered"] += any(other > at and name == connector.name for other, name in self.delivered.items())
        self.faults["late"] += "consent" in self.acts[person][index:]
        self.delivered[at] = connector.name
        if "consent" not in self.acts[person][index:]:
            assert self.cluster.is_out(person), f"an acknowledged opt-out is missing: {self.acts[person]}"

    def kill(self):
        connector = self.rng.choice(list(self.connectors.values()))
        connector.kill()
        connector.start()
        self.faults["kill"] += 1

    def lose_quorum(self, people):
        with self.cluster.without_quorum(survivor=self.rng.randrange(3)), ThreadPoolExecutor() as pool:
            responses = []
            for person, (name, connector) in zip(people, self.connectors.items(), strict=True):
                # No retry follows the 503 response, so the poll must find this opt-out.
                responses.append(pool.submit(connector.deliver, connector.fake.unsubscribe(person, self.clock)))
                self.acts[person].append(name)
            assert [response.result() for response in responses] == [503] * len(people)
        self.faults["no quorum"] += 1

    def differences(self):
        fakes, found = [connector.fake for connector in self.connectors.values()], []
        for person, acts in self.acts.items():
            is_out = bool(acts) and acts[-1] != "consent"
            if self.cluster.is_out(person) != is_out:
                found.append(("lost opt-out" if is_out else "canceled consent", acts))
            if echoes := self.cluster.lists(person) - set(acts):
                found.append((f"recorded echo from {echoes}", acts))
            for fake in fakes:
                if is_out and not fake.suppresses(person):
                    found.append((f"not suppressed at {fake.kind}", acts))
                if set(acts) <= {"consent"} and fake.suppresses(person):
                    found.append((f"suppressed at {fake.kind} without an opt-out", acts))
        return found


def plan(rng, names):
    acts = [rng.choice([rng.choice(names), rng.choice(names), "consent"]) for _ in range(rng.randrange(5))]
    return acts + rng.choice([[], [], ["consent"], ["consent"], ["opt-out"], ["opt-out", "consent"]])


@pytest.fixture
def nodes(tmp_path):
    with Cluster.running(tmp_path, 3) as cluster:
        yield cluster


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "1"))))
def test_sync_under_faults_converges_to_last_act(seed, nodes, serve, connect):
    rng, people = random.Random(seed), [new_email() for _ in range(PEOPLE)]
    fakes, connectors = [serve(kind) for kind in (SendGrid, Postmark, Mailchimp)], {}
    for fake in fakes:
        fake.members, fake.write_faults = people, rng.sample([None, None, 429, 500, "applied"], 5)
        # A restarted connector does not remember a 429 response.
        fake.enforces_pause = False
        connectors[fake.kind] = connect(fake, nodes, audience=people, max_share=1.0, full_run="1s").start()
    history = History(rng, nodes, connectors, people)
    plans = {person: plan(rng, list(connectors)) for person in people[3:]}
    steps = [person for person, acts in plans.items() for _ in acts] + ["kill"] * 5 + ["poll"] * 3
    rng.shuffle(steps)
    steps.insert(len(steps) // 2, "no quorum")
    for step in steps:
        if step == "kill":
            history.kill()
        elif step == "poll":
            rng.choice(fakes).wait_for_full_polls(1)
        elif step == "no quorum":
            history.lose_quorum(people[:3])
        else:
            history.perform(step, plans[step].pop(0))
        if rng.random() < 0.5:
            history.deliver_one()

    def drained():
        history.deliver_one()
        return not history.queue and not any(fake.echoes for fake in fakes)

    def converged():
        differences[:] = history.differences()
        return not differences

    def quiet():
        before = [(len(fake.writes), fake.full_polls) for fake in fakes]
        for fake, (_, polls) in zip(fakes, before, strict=True):
            wait_until(lambda fake=fake, polls=polls: fake.full_polls >= polls + 3, f"{fake.kind} is polled")
        return [len(fake.writes) for fake in fakes] == [writes for writes, _ in before]

    differences = []
    wait_until(drained, "the webhooks are delivered")
    wait_until(converged, differences)
    wait_until(lambda: wait_until(drained, "the echoes are delivered") and quiet(), "the writes stop")
    assert history.differences() == []
    assert set(+history.faults) == FAULTS
    assert not all(fake.write_faults for fake in fakes), "no provider returned every kind of error"
