"""Runs the conformance suite's calls with the Python client. See ../README.md."""

import json
import sys

import refrain
from refrain.v1.types_pb2 import EVENT_KIND_OPT_OUT

settings = json.loads(sys.argv[1])
client = refrain.Client(
    settings["endpoints"],
    deadline=settings["deadline_ms"] / 1000,
    service="conformance",
    token_file=settings.get("token_file"),
    ca_file=settings.get("ca_file"),
)
watches = []


def run(call, purpose, person="", people=(), min_revision=0, **other):
    person, value = refrain.email(person), None
    match call:
        case "check":
            client.check(person, purpose, min_revision=min_revision).require()
            return {"result": "allow"}
        case "batch":
            decisions = client.check_many(map(refrain.email, people), purpose, min_revision=min_revision)
            return {"results": ["allow" if one else "error" if one.error else "deny" for one in decisions]}
        case "opt_out":
            value = client.opt_out([*map(refrain.email, people)] or person, purpose).revision
        case "opt_in":
            value = client.opt_in(person, purpose, evidence="form").revision
        case "preferences":
            value = [one.purpose for one in client.preferences(person).preferences]
        case "link":
            value = client.unsubscribe_link(person, purpose).path
        case "signal":
            client.report_signal(person)
        case "link_identifiers":
            value = client.link_identifiers([*map(refrain.email, people)]).changed
        case "erase":
            erasure = client.erase_person(person, **other)
            value = [len(erasure.identifier_types), bool(erasure.confirmation)]
        case "site_link" | "page_link":
            link = getattr(client, call)(person, minutes=other.get("minutes", 0))
            value = [link.path, link.expires_at.seconds]
        case "report":
            value = len(client.report_processing([refrain.Processing(person, purpose)]).violations)
        case "watch":
            watches.append(client.watch(from_revision=other["from"], purposes=purpose))
        case "next":
            value = next(event.revision for event in watches[-1] if event.kind == EVENT_KIND_OPT_OUT)
        case _:
            raise ValueError(f"unknown call {call}")
    return {"result": "ok", "value": value}


for line in sys.stdin:
    try:
        reply = run(**json.loads(line))
    except refrain.Denied:
        reply = {"result": "deny"}
    except refrain.Error as error:
        reply = {"result": "error", "reason": error.reason, "outcome": error.outcome, "message": str(error)}
    print(json.dumps(reply), flush=True)
