from pathlib import Path

import pytest
from harness import Cluster
from support import TIMEOUT, new_client, random_person

from refrain import Client, Error


def test_node_failure_preserves_events_writes_and_permits(tmp_path: Path) -> None:
    with Cluster.running(tmp_path) as cluster, new_client(cluster.addresses) as client:
        events, permit = client.watch(), client.permit(ada := random_person(), "sale")
        first = client.opt_out(random_person(), "sale").revision
        cluster.nodes[0].kill()
        client.opt_out(random_person(), "sale")
        assert permit
        last = client.opt_out(ada, "sale").revision
        seen = [events.next(TIMEOUT).revision]
        while seen[-1] < last:
            seen.append(events.next(TIMEOUT).revision)
        assert first in seen and seen == list(range(seen[0], last + 1))
        assert permit.wait(TIMEOUT).reason == "OPTED_OUT"


def test_slow_reader_receives_every_event(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refrain._watch._WAITING_MAX", 2)
    with client.watch(from_revision=1) as events:
        last = max(client.opt_out(random_person(), "sale").revision for _ in range(7))
        assert [events.next(TIMEOUT).revision for _ in range(last)] == list(range(1, last + 1))


def test_future_revision_is_rejected(client: Client) -> None:
    with pytest.raises(Error, match="REVISION_AHEAD"):
        client.watch(from_revision=1 << 40)


def test_close_ends_watches_and_permits(client: Client) -> None:
    events, permit = client.watch(from_revision=1), client.permit(random_person(), "sale")
    client.close()
    assert not permit
    with pytest.raises(Error, match="CLOSED"):
        list(events)
