"""Test data, timeouts, and the registry of values that must not leak."""

import hashlib
import itertools
import secrets
import time
from datetime import UTC, datetime
from functools import partial

import harness

TIMEOUT = 40
wait_until = partial(harness.wait_until, timeout=TIMEOUT)
fetch = partial(harness.fetch, timeout=TIMEOUT)
SENSITIVE = set()
_phone_numbers = itertools.count(12025551000)


def sensitive(value):
    SENSITIVE.add(value)
    return value


def new_secret():
    return sensitive(secrets.token_hex(16))


def new_email():
    """Returns a unique address. The plus sign detects missing percent-encoding."""
    address = f"p{sensitive(secrets.token_hex(8))}+news@example.com"
    sensitive(hashlib.md5(address.encode()).hexdigest())
    sensitive(hashlib.sha256(address.encode()).hexdigest())
    return address


def new_phone():
    return "+" + sensitive(str(next(_phone_numbers)))


def minutes_ago(minutes):
    return int(time.time()) - 60 * minutes


def rfc3339(at):
    return datetime.fromtimestamp(at, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_time(text):
    return datetime.fromisoformat(text).timestamp()
