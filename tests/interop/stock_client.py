"""Records and checks choices through generated stubs until standard input closes.

Each argument is `ROUTE=TARGET`. Every route but `direct` is a proxy. Prints one line per call, with the route, the
start in Unix milliseconds, and `OK`, `WRONG` or the status code.
"""

import itertools
import os
import sys
import threading
import time
import uuid

import grpc
import stubs
from channel import connect

DEADLINE = 5
ALLOW, DENY = stubs.types_pb2.DECISION_ALLOW, stubs.types_pb2.DECISION_DENY


def request_id():
    # Rounding up keeps the ID later than an opt-out from the same millisecond.
    millis = time.time_ns() // 1_000_000 + 1
    return str(uuid.UUID(int=millis << 80 | 7 << 76 | 2 << 62 | int.from_bytes(os.urandom(7), "big")))


def resubscribe(route, channel, address):
    """Yields the steps for one person. Each step returns whether the result was right."""
    check = stubs.decision_pb2_grpc.DecisionServiceStub(channel).Check
    preferences = stubs.preference_pb2_grpc.PreferenceServiceStub(channel)
    person = [stubs.types_pb2.Identifier(type="email", value=address)]
    query = stubs.decision_pb2.CheckRequest(identifiers=person, purpose="sale", service=route)
    choice = {"identifiers": person, "purposes": ["sale"]}

    def opt_in():
        evidence = {"statement": "ticked the box"}
        request = stubs.preference_pb2.SetOptInRequest(request_id=request_id(), evidence=evidence, **choice)
        # The service config leaves the retries of an opt-in to the caller.
        for delay in (0.05, 0.1, 0.2, 0.4):
            try:
                return preferences.SetOptIn(request, timeout=DEADLINE)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                time.sleep(delay)
        return preferences.SetOptIn(request, timeout=DEADLINE)

    opt_out = stubs.preference_pb2.SetOptOutRequest(request_id=request_id(), **choice)
    yield lambda: preferences.SetOptOut(opt_out, timeout=DEADLINE).committed
    yield lambda: check(query, timeout=DEADLINE).decision == DENY
    yield lambda: opt_in().revision > 0
    yield lambda: check(query, timeout=DEADLINE).decision == ALLOW


def run(route, channel, worker):
    for number in itertools.count():
        for step in resubscribe(route, channel, f"{route}.{worker}.{number}@example.com"):
            time.sleep(0.05)
            started_at = time.time_ns() // 1_000_000
            try:
                result = "OK" if step() else "WRONG"
            except grpc.RpcError as error:
                result = f"{error.code().name} {error.details()!r}"
            os.write(sys.stdout.fileno(), f"{route} {started_at} {result}\n".encode())
            if result != "OK":
                break


for argument in sys.argv[1:]:
    route, target = argument.split("=")
    channel = connect(target, through_proxy=route != "direct")
    grpc.channel_ready_future(channel).result(60)
    for worker in range(3):
        threading.Thread(target=run, args=(route, channel, worker), daemon=True).start()
sys.stdin.read()
