"""Runs the conformance suite's calls with the Python client. See ../README.md."""

import json
import sys
from typing import Any

import refrain
from refrain.v1.types_pb2 import EVENT_KIND_OPT_OUT

settings = json.loads(sys.argv[1])
client = refrain.Client(
    settings["endpoints"],
    deadline=settings["deadline_ms"] / 1000,
    service="conformance",
    namespace=settings["namespace"],
    token_file=settings.get("token_file"),
    ca_file=settings.get("ca_file"),
)
watches = []
warnings: list[list[str]] = []


def noted(response: Any) -> Any:
    warnings.extend([one.reason, one.identifier_type, one.nearest_type] for one in response.warnings)
    return response


def run(call, purpose, identifiers, min_revision=0, gpc=False, **other):
    person, value = [refrain.Identifier(**one) for one in identifiers], None
    match call:
        case "check":
            noted(client.check(person, purpose, min_revision=min_revision, gpc=gpc)).require()
            return {"result": "allow"}
        case "batch":
            decisions = map(noted, client.check_many(person, purpose, min_revision=min_revision))
            return {"results": ["allow" if one else "error" if one.error else "deny" for one in decisions]}
        case "opt_out":
            value = noted(client.opt_out(person, purpose)).revision
        case "opt_in":
            value = noted(client.opt_in(person, purpose, evidence="form")).revision
        case "preferences":
            value = [one.purpose for one in noted(client.preferences(person)).preferences]
        case "regions":
            found = client.preferences(person)
            value = [list(found.regions), [one.purpose for one in found.decisions if one.depends_on_region]]
        case "unchanged_groups":
            value = list(client.erase_person(person, preview=True).unchanged_groups)
        case "link":
            value = client.unsubscribe_link(person, purpose).path
        case "signal":
            noted(client.report_signal(person))
        case "link_identifiers":
            value = noted(client.link_identifiers(person, **other)).changed
        case "erase":
            erasure = client.erase_person(person, **other)
            value = [len(erasure.identifier_types), bool(erasure.confirmation)]
        case "site_link" | "page_link":
            link = getattr(client, call)(person, **other)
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
        reply["recorded"] = error.recorded_identifiers
    print(json.dumps(reply | {"warnings": warnings}), flush=True)
    warnings.clear()
