from contextlib import ExitStack
from pathlib import Path

import pytest
from support import PATIENCE, command, patient, serve, somebody

from refrain import Client, Error


def test_a_killed_node_costs_no_event_change_or_permit(tmp_path: Path) -> None:
    with ExitStack() as stack:
        nodes = [stack.enter_context(serve(tmp_path / name, "--join")) for name in "abc"]
        peers = [node.peer for node in nodes[1:]]
        command("cluster", "init", "--endpoint", nodes[0].address, "--timeout", "60s", "--with", *peers)
        client = stack.enter_context(patient([node.address for node in nodes]))
        events, permit = client.watch(), client.permit(ada := somebody(), "sale")
        first = client.opt_out(somebody(), "sale").revision
        nodes[0].process.kill()
        client.opt_out(somebody(), "sale")
        assert permit
        last = client.opt_out(ada, "sale").revision
        seen = [events.next(PATIENCE).revision]
        while seen[-1] < last:
            seen.append(events.next(PATIENCE).revision)
        assert first in seen and seen == list(range(seen[0], last + 1))
        assert permit.wait(PATIENCE).reason == "OPTED_OUT"


def test_a_slow_reader_misses_nothing(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refrain._watch._WAITING_MAX", 2)
    with client.watch(from_revision=1) as events:
        last = max(client.opt_out(somebody(), "sale").revision for _ in range(7))
        assert [events.next(PATIENCE).revision for _ in range(last)] == list(range(1, last + 1))


def test_a_revision_of_another_cluster_is_refused(client: Client) -> None:
    with pytest.raises(Error, match="REVISION_AHEAD"):
        client.watch(from_revision=1 << 40)


def test_closing_the_client_ends_watches_and_permits(client: Client) -> None:
    events, permit = client.watch(from_revision=1), client.permit(somebody(), "sale")
    client.close()
    assert not permit
    with pytest.raises(Error, match="CLOSED"):
        list(events)
