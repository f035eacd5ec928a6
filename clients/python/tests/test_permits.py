import multiprocessing
import signal
import sys
import time
from pathlib import Path
from queue import Queue

import pytest
from harness import Node, wait_until
from stand_in import MockNode, allow
from support import TIMEOUT, new_client, random_person

from refrain import Client, Decision, Denied, Error


def test_opt_out_permanently_ends_only_matching_permit(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refrain._renewal._INTERVAL_MAX", 600)
    ada, ended = random_person(), Queue[Decision](2)
    target, other = client.permit(ada, "marketing.email"), client.permit(random_person(), "marketing.email")
    target.on_end(lambda _: sys.exit())
    target.on_end(ended.put)
    client.opt_out(ada, "marketing")
    assert ended.get(timeout=TIMEOUT).reason == "OPTED_OUT"
    with pytest.raises(Denied):
        client.permit(ada, "marketing.email")
    client.opt_in(ada, "marketing", evidence="a form")
    assert not target and other.wait(0.01)
    target.on_end(ended.put)
    assert not ended.get_nowait()


def test_expired_permit_stays_expired(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    permit = client.permit(random_person(), "sale")
    with monkeypatch.context() as later:
        later.setattr("refrain._permit.monotonic", lambda: time.monotonic() + 600)
        assert not permit
    assert permit.wait(TIMEOUT).reason == "PERMIT_LAPSED"


def test_permit_lifetime_starts_when_check_is_sent(stand_in: MockNode) -> None:
    arrivals: list[float] = []

    def respond(request: object) -> object:
        arrivals.append(time.monotonic())
        return allow(request)

    stand_in.respond = respond
    with new_client(stand_in.address) as client, client.permit(random_person(), "sale") as permit:
        wait_until(lambda: permit._until > arrivals[0] + 600)
        assert permit._until <= arrivals[-1] + 600


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_permit_expires_when_cluster_is_unavailable(tmp_path: Path, fault: int) -> None:
    ended = Queue[Decision](1)
    with Node(tmp_path) as node, new_client(node.address, permit_life=2) as client:

        def granted() -> bool:
            try:
                client.permit(random_person(), "sale").on_end(ended.put)
            except Error as error:
                assert error.reason == "PERMIT_LAPSED"
                return False
            return True

        wait_until(granted)
        node.process.send_signal(fault)
        assert ended.get(timeout=TIMEOUT).reason == "PERMIT_LAPSED"


def test_permit_count_is_limited(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refrain._renewal.PERMITS_MAX", 1)
    with client.permit(random_person(), "sale"), pytest.raises(Error, match="TOO_MANY_PERMITS"):
        client.permit(random_person(), "sale")
    assert client.permit(random_person(), "sale")


def test_active_client_works_in_parent_and_forked_child(client: Client) -> None:
    inherited = client.permit(ada := random_person(), "sale")

    def in_child() -> None:
        assert not inherited.wait()
        own = client.permit(ada, "sale")
        client.opt_out(ada, "sale")
        assert own.wait(TIMEOUT).reason == "OPTED_OUT"
        client.close()

    child = multiprocessing.get_context("fork").Process(target=in_child, daemon=True)
    child.start()
    child.join(TIMEOUT)
    assert child.exitcode == 0
    assert inherited.wait(TIMEOUT).reason == "OPTED_OUT"
