"""The writes of a single node. Each release gets those that its feature level supports."""

import hashlib
import json
import os
import time
import uuid
from datetime import UTC, datetime, timedelta

from harness import attempt, binary, fetch, wait_until
from node import Json, Node, email, identifiers

# Enough rows to fill a journal bundle, which has 256 events.
ROWS = 300
UUID = "C81E728D-9D4C-4F63-AF06-7F89CC14862C"

# Identifiers that opt out of `sale`, and whose subject tokens depend on the release.
SPELLINGS = [
    ("phone", "+44 (0)20 7946 0958"),
    ("phone", "+49 (0)30 123456"),
    ("phone", "+1 (202) 555-0142"),
    ("email", "Ada@Bücher.example"),
    ("email", "bea@xn--bcher-kva.example"),
    ("email", "'cleo@example.com'"),
    ("email", "(dora@example.com)"),
    ("email", "o\u2019hara@example.com"),
    ("email", "d\u2018arcy@example.com"),
    ("device", "A3F1C2D4-5678-90AB-CDEF-1234567890AB"),
    ("device", "a3f1c2d4-5678-90ab-cdef-0000000000ab"),
    ("patron", "7"),
    ("loyalty_id", "7"),
    ("account", UUID),
    ("visitor", UUID.replace("C", "c")),
    ("sha256_email", hashlib.sha256(b"hashed@example.com").hexdigest()),
]


def request_id() -> str:
    """Returns a UUIDv7."""
    bits = time.time_ns() // 1_000_000 << 80 | 0x7000_8 << 60 | int.from_bytes(os.urandom(7))
    return str(uuid.UUID(int=bits))


class History:
    def __init__(self, node: Node, level: int) -> None:
        self.node, self.level, self.call = node, level, node.call

    def change(self, person: list[Json], preferences: Json, **more: object) -> Json:
        schema = self.call("GET /admin/v1/purposes")["schema_version"]
        body = {"identifiers": person, "preferences": preferences, "schema_version": schema, **more}
        if "in" in preferences.values():
            body["evidence"] = {"statement": "ticked the box", "ip_address": "192.0.2.7"}
        return body

    def set(self, namespace: str, person: list[Json], preferences: Json, **more: object) -> Json:
        return self.call(f"PATCH /v1/{namespace}/preferences", self.change(person, preferences, **more))

    def approve(self, body: Json, kind: str = "change") -> str:
        """Proposes a change or an override as Ada, approves it as Bob, and returns its ID."""
        proposed = str(self.call(f"POST /admin/v1/{kind}s", body)[f"{kind}_id"])
        self.call(f"POST /admin/v1/{kind}s/{proposed}/approve", by="bob")
        return proposed

    def import_list(self, rows: list[str], flags: str) -> None:
        (self.node.home / "list.csv").write_text("\n".join(rows) + "\n")
        self.node.run(f"import list.csv {flags}")

    def fill_bundle(self, flags: str) -> None:
        self.import_list(["email", *(f"row{row}@example.com" for row in range(ROWS))], flags)

    def before_snapshot(self) -> None:
        self.preferences()
        self.spellings(SPELLINGS[::2])
        self.fill_bundle("--purpose marketing.email")
        if self.level >= 3:
            self.consents()
            self.families()
        if self.level >= 19:
            self.import_list(["email", "kim@example.com"], "--purpose marketing.email --list esp --complete")
        # Erasing evidence purges the log, so it precedes the tail.
        self.set("default", email("olaf"), {"profiling": "in"})
        self.call("POST /v1/default/evidence:erase", {"identifiers": email("olaf")})

    def until_log_is_purged(self) -> None:
        """Repeats an opt-out until the node has taken a snapshot and purged its log."""
        body = self.change(email("ruth"), {"*": "out"})
        longest = 0
        while (size := self.node.status()["log_bytes"]) >= longest:
            longest = size
            for _ in range(50):
                self.call("PATCH /v1/default/preferences", body)

    def erase(self) -> None:
        """Erases a person whose event is in a full bundle, and waits for its removal."""
        self.call("POST /v1/default/people:erase", {"identifiers": email("row0")})
        wait_until((self.node.data / "removal").exists, "the event is removed")

    def after_snapshot(self) -> None:
        self.approvals()
        self.override()
        self.spellings(SPELLINGS[1::2])
        self.set("default", identifiers(phone="+1 (202) 555-0142"), {"ai_training": "in"})
        for account in "12":
            self.set("default", identifiers(account=account, phone="+12025550177"), {"sale": "out"})
        link = self.call("POST /v1/default/links", {"identifiers": email("ida"), "purposes": ["marketing.email"]})
        form = {"content-type": "application/x-www-form-urlencoded"}
        assert fetch(f"http://{self.node.address}{link['path']}", "POST", "List-Unsubscribe=One-Click", form)[0] == 200
        report = {"identifiers": email("ida"), "purpose": "profiling", "processed_at": datetime.now(UTC).isoformat()}
        self.call("POST /v1/default/processing", {"service": "shop", "reports": [report]})
        if self.level >= 3:
            self.call("POST /admin/v1/purposes/research/rename", {"new_name": "studies"})
            self.call("POST /v1/club/identifiers:link", {"identifiers": email("grace") + email("grace2")})
        if self.level >= 4:
            self.undo_import()
        if self.level >= 12:
            by_letter = {"signal": "operator", "channel": "letter", "reference": "SUP-1"}
            self.set("default", email("mary"), {"analytics": "out"}, **by_letter)
        if self.level >= 15:
            self.site_audit()
        if self.level >= 19:
            self.bounces_and_marks()
            self.batch()
            self.import_list(["email", "liv@example.com"], "--purpose marketing.email --list esp --complete")

    def registry(self) -> None:
        self.call("PUT /admin/v1/namespaces/shop", {"gpc_purposes": ["*"]})
        self.call("PUT /admin/v1/namespaces/club", {"gpc_purposes": ["sale", "sharing", "advertising"]})
        for name in ["marketing.post", "research"]:
            self.call(f"PUT /admin/v1/purposes/{name}", {"default_deny": True, "essential": False})
        meaning = {"description": "Recalls", "default_deny": False, "essential": True}
        self.approve({"purpose": {"name": "service.recall", "meaning": meaning}})

    def preferences(self) -> None:
        self.set("default", email("eve"), {"marketing": "out", "sale": "out"})
        self.set("default", email("eve"), {"marketing.email": "in", "sharing": "out"})
        self.set("default", email("eve"), {"marketing.email": "out"})
        self.set("default", email("ruth"), {"*": "out"})
        self.set("shop", email("eve"), {"analytics": "out"})
        grace = email("grace") + identifiers(phone="+49 30 901820-4711")
        self.set("club", grace, {"research": "in", "advertising": "out"})
        self.call("POST /v1/shop/signals", {"identifiers": identifiers(device="a-visitor")})

    def spellings(self, spellings: list[tuple[str, str]]) -> None:
        for kind, value in spellings:
            self.set("default", identifiers(**{kind: value}), {"sale": "out"})

    def consents(self) -> None:
        letters = {"default_deny": False, "essential": False, "consent_text": "2026-01"}
        rules = {"regions": [{"region": "EU", "deny": True}], "also_denied_by": ["marketing.post"]}
        self.call("PUT /admin/v1/purposes/letters", letters | rules)
        self.set("default", email("lena"), {"letters": "in"}, consent_text="2026-01", region="FR")
        expired = {"valid_for_days": 1, "expressed_at": "2026-01-31T12:00:00Z"}
        self.set("default", email("olga"), {"letters": "in"}, consent_text="2026-01", **expired)

    def families(self) -> None:
        types = ["email", "phone", "account", "card"]
        company = {"linked_types": types}
        if self.level >= 16:
            company |= {"identifier_types": types, "type_aliases": ["account_id=account"]}
        self.call("PUT /admin/v1/namespaces/company", company)
        self.call("PUT /admin/v1/namespaces/brand", {"parent": "company", "ask_again_after_days": 30})
        self.set("company", email("lena"), {"sale": "out"})
        self.call("POST /v1/brand/identifiers:link", {"identifiers": email("lena") + identifiers(account="9")})
        if self.level >= 19:
            self.call("POST /v1/brand/identifiers:link", {"identifiers": email("lena") + identifiers(ctv="tv")})
        self.set("brand", email("lena"), {"advertising": "out"})

    def approvals(self) -> None:
        schema = self.call("GET /admin/v1/purposes")["schema_version"]
        for purpose in ["marketing.post", "research"]:
            self.call("PUT /admin/v1/schema-floors", {"purpose": purpose, "version": schema})
        self.approve({"floor": {"purpose": "research", "version": 1}})
        # The first proposal stays pending.
        meaning = {"default_deny": False, "essential": False}
        self.call("POST /admin/v1/changes", {"purpose": {"name": "ai_training", "meaning": meaning}})
        proposed = self.call("POST /admin/v1/changes", {"purpose": {"name": "profiling", "meaning": meaning}})
        self.call(f"POST /admin/v1/changes/{proposed['change_id']}/withdraw", by="bob")

    def override(self) -> None:
        """Uses and revokes an override, and leaves another one unapproved."""
        body = {
            "scope": {"namespace": "default", "purposes": ["sale"], "services": ["recall"]},
            "reason": "a recall of a dangerous toy",
            "expires_at": (datetime.now(UTC) + timedelta(hours=1)).isoformat(),
        }
        override = self.approve(body, "override")
        check = {"identifiers": email("ruth"), "purpose": "sale", "service": "recall"}
        assert self.call("POST /v1/default/check", check, by="bob")["override_id"] == override
        self.call(f"POST /admin/v1/overrides/{override}/revoke", by="bob")
        self.call("POST /admin/v1/overrides", body, by="bob")

    def undo_import(self) -> None:
        """Imports a list and undoes the import. One person on the list also opts out directly."""
        import_id = request_id()
        rows = ["email,phone", "zoe@example.com,+1 202 555 0101", "uma@example.com,"]
        self.import_list(rows, f"--purpose sale --import-id {import_id}")
        self.set("default", email("uma"), {"sale": "out"})
        self.approve({"undo_import": {"namespace": "default", "import_id": import_id}})
        check = {"identifiers": identifiers(phone="+1 202 555 0101"), "purpose": "sale"}
        wait_until(lambda: self.call("POST /v1/default/check", check)["decision"] == "allow", "the import is undone")

    def site_audit(self) -> None:
        """Reports the audit of an empty recording, which is inconclusive."""
        (self.node.home / "empty.har").write_text(json.dumps({"log": {"pages": [], "entries": []}}))
        line = "audit site https://shop.example --har control=empty.har --har gpc=empty.har --report"
        result = attempt(binary(), *line.split(), cwd=self.node.home, **self.node.environment())
        assert (self.node.data / "site_audits").exists(), result.stderr

    def bounces_and_marks(self) -> None:
        """Adds a bounce, a pending resubscription, a placeholder and a shared number."""
        self.import_list(["email,status", "bea@example.com,bounced"], "--purpose marketing.email")
        self.set("default", email("eve"), {"marketing.email": "in"}, confirm=True)
        self.approve({"mark": {"namespace": "default", "identifiers": email("none"), "mark": "placeholder"}})
        unlink = {"namespace": "default", "identifiers": identifiers(account="1"), "together": True}
        self.approve({"unlink_with_options": unlink})

    def batch(self) -> None:
        """Writes a log entry with several commands, one of which is rejected."""
        items = [
            {"change": self.change(email("kim"), {"sale": "out"})},
            {"change": self.change(email("tom"), {"no.such": "out"})},
            {"change": self.change(email("liv"), {"profiling": "in"})},
            {"link": {"identifiers": email("pia") + identifiers(account="3")}},
        ]
        body = {"items": [{"request_id": request_id(), **item} for item in items]}
        results = self.call("POST /v1/default/batch-write", body)["results"]
        assert [bool(result.get("error")) for result in results] == [False, True, False, False]
