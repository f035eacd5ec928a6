import multiprocessing
import signal
import sys
import time
from pathlib import Path
from queue import Queue

import pytest
from stand_in import StandIn, allow
from support import PATIENCE, patient, serve, somebody, until

from refrain import Client, Decision, Denied, Error


def test_an_event_ends_her_permit_for_good_and_no_other(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refrain._renewal._GAP_MAX", 600)
    ada, told = somebody(), Queue[Decision](2)
    hers, other = client.permit(ada, "marketing.email"), client.permit(somebody(), "marketing.email")
    hers.on_end(lambda _: sys.exit())
    hers.on_end(told.put)
    client.opt_out(ada, "marketing")
    assert told.get(timeout=PATIENCE).reason == "OPTED_OUT"
    with pytest.raises(Denied):
        client.permit(ada, "marketing.email")
    client.opt_in(ada, "marketing", evidence="a form")
    assert not hers and other.wait(0.01)
    hers.on_end(told.put)
    assert not told.get_nowait()


def test_a_permit_reads_the_clock_and_never_comes_back(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    permit = client.permit(somebody(), "sale")
    with monkeypatch.context() as later:
        later.setattr("refrain._permit.monotonic", lambda: time.monotonic() + 600)
        assert not permit
    assert permit.wait(PATIENCE).reason == "PERMIT_LAPSED"


def test_a_permit_is_renewed_from_when_its_check_was_sent(stand_in: StandIn) -> None:
    arrivals: list[float] = []

    def answer(request: object) -> object:
        arrivals.append(time.monotonic())
        return allow(request)

    stand_in.answer = answer
    with patient(stand_in.address) as client, client.permit(somebody(), "sale") as permit:
        until(lambda: permit._until > arrivals[0] + 600)
        assert permit._until <= arrivals[-1] + 600


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_a_permit_lapses_without_the_cluster(tmp_path: Path, fault: int) -> None:
    told = Queue[Decision](1)
    with serve(tmp_path) as node, patient(node.address, permit_life=2) as client:

        def granted() -> bool:
            try:
                client.permit(somebody(), "sale").on_end(told.put)
            except Error as error:
                assert error.reason == "PERMIT_LAPSED"
                return False
            return True

        until(granted)
        node.process.send_signal(fault)
        assert told.get(timeout=PATIENCE).reason == "PERMIT_LAPSED"


def test_the_number_of_permits_is_limited(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refrain._renewal.PERMITS_MAX", 1)
    with client.permit(somebody(), "sale"), pytest.raises(Error, match="TOO_MANY_PERMITS"):
        client.permit(somebody(), "sale")
    assert client.permit(somebody(), "sale")


def test_a_client_in_use_works_on_both_sides_of_a_fork(client: Client) -> None:
    inherited = client.permit(ada := somebody(), "sale")

    def in_child() -> None:
        assert not inherited.wait()
        own = client.permit(ada, "sale")
        client.opt_out(ada, "sale")
        assert own.wait(PATIENCE).reason == "OPTED_OUT"
        client.close()

    child = multiprocessing.get_context("fork").Process(target=in_child, daemon=True)
    child.start()
    child.join(PATIENCE)
    assert child.exitcode == 0
    assert inherited.wait(PATIENCE).reason == "OPTED_OUT"
