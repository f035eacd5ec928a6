"""Measures a connector under load. Not collected by default; see README.md."""

import re
import time
from pathlib import Path

from cluster import PURPOSE
from fakes import Postmark
from harness import attempt, binary, wait_until
from support import minutes_ago, new_email

TIMEOUT = 1800


class LargePostmark(Postmark):
    """A provider whose full dump also has `count` old rows."""

    count = 0

    def listed(self, *scopes, since=0):
        """Omits the backlog, because the base class needs quadratic time to list written rows."""
        return [row for row in super().listed(*scopes, since=since) if not row[0].startswith("backlog")]

    def dump(self, request):
        if not self.count or "fromdate" in request.query:
            return super().dump(request)
        row = '"SuppressionReason":"ManualSuppression","Origin":"Recipient","CreatedAt":"2024-01-01T00:00:00-05:00"'
        rows = ",".join(f'{{"EmailAddress":"old{number}@example.com",{row}}}' for number in range(self.count))
        return 200, f'{{"Suppressions":[{rows}]}}'

    def _dispatch(self, request):
        # Building the large dump must not delay other requests.
        if request.path.endswith("/dump") and self.count:
            self.lock.release()
            try:
                return *self.dump(request), {}
            finally:
                self.lock.acquire()
        return super()._dispatch(request)


def seconds_until(condition):
    started = time.monotonic()
    wait_until(condition, "the measured event", timeout=TIMEOUT)
    return time.monotonic() - started


def test_import_of_one_million_suppressions(serve, connect, cluster):
    fake = serve(LargePostmark)
    fake.count = 1_000_000
    connector, delays = connect(fake, poll="5m").start(), []

    def deliver_until_imported():
        hook, started = fake.event(f"new{len(delays)}@example.com", minutes_ago(1), fake.scope), time.monotonic()
        assert connector.deliver(hook) == 200
        delays.append(time.monotonic() - started)
        return len(delays) % 20 == 0 and connector.status().get("last_full_run_at")

    duration = seconds_until(deliver_until_imported)
    assert cluster.is_out("old0@example.com") and cluster.is_out(f"old{fake.count - 1}@example.com")
    peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{connector.process.pid}/status").read_text())[1]) * 1024
    print(f"\nimport: {duration:.0f} s, {peak / 1e6:.0f} MB; slowest of {len(delays)} webhooks: {max(delays):.2f} s")
    assert peak < 300e6


def test_opt_outs_beside_a_backlog_of_200_000_writes(serve, connect, cluster, tmp_path):
    fake, people = serve(LargePostmark), [new_email() for _ in range(10)]
    backlog = [f"backlog{number}@example.com" for number in range(200_000)]
    (tmp_path / "backlog.csv").write_text("\n".join(["email", *backlog]))
    command = "import", tmp_path / "backlog.csv", "--purpose", PURPOSE, "--endpoint", cluster.addresses[0]
    assert attempt(binary(), *command, timeout=TIMEOUT).returncode == 0
    connector = connect(fake, audience=backlog + people, max_share=1.0, poll="5s", requests_per_second=10).start()
    seconds_until(lambda: fake.writes)
    outbound, inbound = [], []
    for person, other in zip(people[:5], people[5:], strict=True):
        cluster.opt_out(person)
        outbound.append(seconds_until(lambda person=person: fake.suppresses(person)))
        fake.unsubscribe(other, int(time.time()))
        inbound.append(seconds_until(lambda other=other: cluster.is_out(other)))
    pending = int(connector.status()["pending"])
    print(
        f"\nwith {pending} pending: to the provider {max(outbound):.2f} s; to Refrain {max(inbound):.2f} s (poll 5 s)"
    )
    assert pending > 180_000
