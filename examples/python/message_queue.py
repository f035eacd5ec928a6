"""A message queue whose consumers drop events about people who opted out, using either a stamp or a check.

    pip install -r examples/python/requirements.txt
    python examples/python/message_queue.py 127.0.0.1:7400

Each event is a CloudEvent with its stamp in the extension attribute `refrainstamp`. When it is forwarded over HTTP,
the stamp goes in the `Refrain-Stamp` header.
"""

import queue
import sys
import uuid

import stubs
from channel import connect
from check import PURPOSE, may_use, stamped
from stamps import Denied, LiveStamps

HEADER = "Refrain-Stamp"
types = stubs.types_pb2


def viewed(decisions, preferences, account):
    """The producer. Runs a check and returns an event that contains a subject token instead of an identifier."""
    identifier = types.Identifier(type="account", value=account)
    response = stamped(decisions, identifier)
    if response is None:
        return None
    tokens_request = stubs.preference_pb2.GetTokensRequest(identifiers=[identifier])
    token = preferences.GetTokens(tokens_request, timeout=2).tokens[0].token
    return {
        "specversion": "1.0",
        "id": str(uuid.uuid4()),
        "source": "/shop",
        "type": "org.example.page.viewed",
        "subject": token,
        "refrainstamp": response.stamp,
        "data": {"name": account.split("-")[0], "page": "/engines/difference"},
    }


def by_stamp(live, stamp, token):
    """A consumer that verifies the stamp locally, without a call per event."""
    try:
        live.check(stamp, "default", PURPOSE, token)
    except Denied as error:
        return f"dropped: {error}"
    return "used"


def by_check(decisions, event):
    """A consumer that runs a check for every event."""
    identifier = types.Identifier(type="account", token=event["subject"])
    return "used" if may_use(decisions, identifier) is not None else "dropped: the check did not return ALLOW"


def main(endpoint):
    channel = connect(endpoint)
    decisions = stubs.decision_pb2_grpc.DecisionServiceStub(channel)
    preferences = stubs.preference_pb2_grpc.PreferenceServiceStub(channel)
    live = LiveStamps(channel)
    if not live.until(0, timeout=10):
        return 1

    events = queue.Queue(maxsize=16)
    run = uuid.uuid4()
    for name in ("ada", "grace"):
        event = viewed(decisions, preferences, f"{name}-{run}")
        if event is None:
            return 1
        events.put(event)

    # Ada opts out while the events are still in the queue.
    ada = types.Identifier(type="account", value=f"ada-{run}")
    opt_out = stubs.preference_pb2.SetOptOutRequest(identifiers=[ada], purposes=[PURPOSE])
    revision = preferences.SetOptOut(opt_out, timeout=2).revision
    print(f"ada opted out, revision {revision}")
    # Local verification can lag slightly behind the cluster. Wait for the watch so that the output is deterministic.
    if not live.until(revision, timeout=10):
        return 1

    while not events.empty():
        event = events.get()
        name = f"{event['data']['name']:<6}"
        print(f"by stamp:  {name} {by_stamp(live, event['refrainstamp'], event['subject'])}")
        print(f"by check:  {name} {by_check(decisions, event)}")
        headers = {HEADER: event["refrainstamp"], "ce-subject": event["subject"]}
        print(f"by header: {name} {by_stamp(live, headers[HEADER], headers['ce-subject'])}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:7400"))
