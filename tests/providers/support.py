"""Polling, HTTP requests, and the registry of values that must not leak."""

import hashlib
import http.client
import itertools
import os
import secrets
import subprocess
import time
from contextlib import closing, suppress
from datetime import UTC, datetime

TIMEOUT = 40
ENVIRONMENT = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}
SENSITIVE = set()
_phone_numbers = itertools.count(12025551000)


def wait_until(condition, description):
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.02)
    return value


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


def fetch(address, method, path, body=None, headers=None):
    """Returns the response's status and body."""
    with closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        # A server may respond and close the connection before it has read an oversized body.
        with suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def run(*args):
    command = [os.environ["REFRAIN_BIN"], *map(str, args)]
    return subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT)


def spawn(log, *args, **variables):
    command = [os.environ["REFRAIN_BIN"], *map(str, args)]
    with log.open("a") as file:
        return subprocess.Popen(command, env=ENVIRONMENT | variables, stdin=subprocess.PIPE, stdout=file, stderr=file)


def kill(process):
    process.kill()
    process.communicate()
