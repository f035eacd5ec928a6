"""An opt-out of marketing texts also ends marketing calls."""

import hashlib
import json
from types import SimpleNamespace

import pytest
from cluster import Cluster
from fakes import Generic, Twilio, each
from harness import Node, binary, run
from support import minutes_ago, new_phone, wait_until

TEXTS, CALLS = "marketing.sms", "marketing.phone"
DEFAULTS = {"purpose": TEXTS, "fallback_purposes": None, "scopes": None}


@each(Twilio)
def test_delivered_and_polled_stops_end_calls_despite_start(fake, connect, cluster):
    delivered, polled, blocked = new_phone(), new_phone(), new_phone()
    fake.hides_rows = True
    connector = connect(fake, **DEFAULTS).start()
    assert connector.deliver(fake.text(delivered, minutes_ago(1), "STOP")) == 200
    assert connector.deliver(fake.text(delivered, minutes_ago(0), "START")) == 200
    assert cluster.is_out(delivered, CALLS)
    connector.kill()
    fake.hides_rows = False
    fake.text(polled, minutes_ago(0), "STOP")
    fake.block(blocked, minutes_ago(0))
    connector.once()
    assert all(cluster.is_out(phone, purpose) for phone in (polled, blocked) for purpose in (TEXTS, CALLS))


@each(Generic)
def test_generic_opt_out_of_texts_ends_calls(fake, connect, cluster):
    connector, phone = connect(fake, identifier_type="phone", **DEFAULTS).start(), new_phone()
    assert connector.deliver(fake.unsubscribe(phone, minutes_ago(1))) == 200
    assert cluster.is_out(phone, TEXTS) and cluster.is_out(phone, CALLS)


@each(Twilio)
@pytest.mark.parametrize("settings", [{"fallback_purposes": [TEXTS]}, {"scopes": {Twilio.scope: [TEXTS]}}])
def test_configured_purposes_leave_calls_allowed(fake, connect, cluster, settings):
    phone = new_phone()
    fake.text(phone, minutes_ago(1), "STOP")
    connect(fake, **DEFAULTS | settings).once()
    assert cluster.is_out(phone, TEXTS) and not cluster.is_out(phone, CALLS)


@each(Twilio)
def test_old_stop_keeps_newer_consent_to_calls(fake, connect, cluster):
    phone = new_phone()
    fake.text(phone, minutes_ago(30), "STOP")
    cluster.opt_in(phone, minutes_ago(20), CALLS)
    fake.block(phone, minutes_ago(10))
    connect(fake, **DEFAULTS).once()
    assert cluster.is_out(phone, TEXTS) and not cluster.is_out(phone, CALLS)


@pytest.fixture
def own_cluster(tmp_path):
    """Request this before `connect`, whose teardown reads the cluster's metrics."""
    with Cluster.running(tmp_path, 1) as cluster:
        yield cluster


@each(Twilio)
def test_rejected_calls_keep_texts_and_are_recorded_after_restart(fake, own_cluster, connect):
    endpoint, phone = f"--endpoint={own_cluster.addresses[0]}", new_phone()
    run(binary(), "purpose", "remove", CALLS, endpoint)
    fake.text(phone, minutes_ago(30 * 24 * 60), "STOP")
    connector = connect(fake, own_cluster, **DEFAULTS).start()
    wait_until(lambda: connector.skipped().get("calls_not_ended"), "the rejection is reported")
    assert CALLS in json.dumps(connector.status()) and not connector.status().get("error")
    assert own_cluster.is_out(phone, TEXTS)
    assert connector.deliver(fake.text(new_phone(), minutes_ago(0), "STOP")) == 200
    assert fake.full_polls == 1
    connector.kill()
    run(binary(), "purpose", "put", CALLS, "--default-deny=false", endpoint)
    connector.once()
    assert own_cluster.is_out(phone, CALLS)
    connector.once()
    assert fake.full_polls == 2


@each(Twilio)
def test_denied_calls_postpone_reading_the_history(fake, connect, tmp_path):
    config, phone = tmp_path / "node.toml", new_phone()

    def grant_import(*purposes):
        config.write_text(f"""
            [[principal]]
            name = "sync"
            token_sha256 = "{hashlib.sha256(b"sync").hexdigest()}"
            [[principal.grant]]
            permissions = ["check", "watch", "audit"]
            [[principal.grant]]
            permissions = ["import"]
            purposes = {json.dumps(purposes)}
        """)

    grant_import(TEXTS)
    with Node(tmp_path / "node", "--config", config) as node:
        connector = connect(fake, SimpleNamespace(addresses=[node.address], metrics=str), **DEFAULTS)
        connector.environment["REFRAIN_TOKEN"] = "sync"
        fake.text(phone, minutes_ago(30 * 24 * 60), "STOP")
        for _ in range(2):
            connector.once()
            assert connector.skipped() == {"calls_not_ended": 1}
            assert "PERMISSION_DENIED" in json.dumps(connector.status())
            assert fake.full_polls == 1
        node.kill()
        grant_import(TEXTS, CALLS)
        node.start()
        connector.once()
        assert fake.full_polls == 2 and not connector.skipped()
