"""Checks whether a person's data may be used, gets the decision as a stamp, and verifies that stamp offline.

pip install -r examples/python/requirements.txt
python examples/python/check.py 127.0.0.1:7400
"""

import sys
import time
import uuid

import grpc
import stubs
from channel import connect
from stamps import Denied, Keys

PURPOSE = "personalization"
types = stubs.types_pb2


def may_use(decisions, identifier, want_stamp=False):
    """Returns the response if the decision is ALLOW. Returns `None` for any other decision or an error."""
    request = stubs.decision_pb2.CheckRequest(
        identifiers=[identifier], purpose=PURPOSE, service="recommendations", want_stamp=want_stamp
    )
    try:
        response = decisions.Check(request, timeout=2)
    except grpc.RpcError as error:
        print(f"check failed, treating it as a denial: {error.details()}", file=sys.stderr)
        return None
    return response if response.decision == types.DECISION_ALLOW else None


def stamped(decisions, identifier):
    """Returns an ALLOW response with a stamp. Retries, because a newly started node has no signing key yet."""
    for _ in range(100):
        response = may_use(decisions, identifier, want_stamp=True)
        if response is None or response.stamp:
            return response
        time.sleep(0.1)
    return None


def main(endpoint):
    channel = connect(endpoint)
    decisions = stubs.decision_pb2_grpc.DecisionServiceStub(channel)
    preferences = stubs.preference_pb2_grpc.PreferenceServiceStub(channel)
    stamps = stubs.stamp_pb2_grpc.StampServiceStub(channel)
    identifier = types.Identifier(type="account", value=f"ada-{uuid.uuid4()}")

    response = stamped(decisions, identifier)
    if response is None:
        return 1
    print(f"allowed, as of revision {response.revision}")

    keys = Keys(stamps.ListKeys(stubs.stamp_pb2.ListStampKeysRequest(), timeout=2))
    tokens_request = stubs.preference_pb2.GetTokensRequest(identifiers=[identifier])
    token = preferences.GetTokens(tokens_request, timeout=2).tokens[0].token
    claims = keys.read(response.stamp, "default", PURPOSE, token)
    print(f"stamp verified: allowed as of revision {claims['rev']}")
    forged = response.stamp[:-4] + ("AAAA" if not response.stamp.endswith("AAAA") else "BBBB")
    try:
        keys.read(forged, "default", PURPOSE, token)
        return 1
    except Denied as error:
        print(f"forged stamp rejected: {error}")

    opt_out = stubs.preference_pb2.SetOptOutRequest(identifiers=[identifier], purposes=[PURPOSE])
    preferences.SetOptOut(opt_out, timeout=2)
    if may_use(decisions, identifier) is not None:
        return 1
    print("denied, after the opt-out")
    verify = stubs.stamp_pb2.VerifyStampRequest(stamp=response.stamp, purpose=PURPOSE)
    now = stamps.Verify(verify, timeout=2)
    if now.decision == types.DECISION_ALLOW:
        return 1
    print("the server now denies the stamp too")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:7400"))
