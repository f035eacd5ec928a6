"""The console in a real browser: every page, what it does, wrong input, other windows, and a node that ends."""

import csv
import json
import os
import signal
import statistics
import time
from datetime import UTC, datetime, timedelta

from browser import ADA, FOLDER, HOSTILE, PID, URL, Window, call, chromium, email, everybody_can_use, expect, is_sound

PAGES = [
    "",
    "/person",
    "/lists",
    "/approvals",
    "/overrides",
    "/purposes",
    "/namespaces",
    "/services",
    "/anomalies",
    "/audit",
    "/cluster",
]


def signing_in(browser):
    stranger = Window(browser)
    stranger.open("/cluster")
    stranger.page.get_by_label("Access token").fill("guessed")
    stranger.press("Sign in")
    stranger.sees("You can't sign in with that")
    everybody_can_use(stranger, "sign in")
    guest = Window(browser, "guest")
    expect(guest.page.get_by_role("navigation").get_by_role("link")).to_have_text(
        ["Today", "Person", "Lists", "Purposes", "Namespaces"]
    )
    guest.look_up(ADA)
    expect(guest.page.get_by_role("button", name="Opt out")).to_have_count(0)
    for path in ("/overrides", "/services", "/anomalies", "/audit"):
        guest.open(path)
        guest.sees("lacks the permission")
    guest.open("/cluster")
    guest.sees("lacks the permission")
    guest.press("Sign out")
    expect(guest.page.get_by_label("Access token")).to_be_visible()


def mails(service, after=0, decision_id=""):
    at = (datetime.now(UTC) + timedelta(seconds=after)).isoformat()
    mail = {"identifiers": email(ADA), "purpose": "marketing.email", "processed_at": at, "decision_id": decision_id}
    call("POST", "/v1/default/processing", {"service": service, "reports": [mail]})


def support(browser):
    """Finds out why Ada got a mail, opts her out everywhere, proves it to her, and sees which service ignored it."""
    allowed = call(
        "POST", "/v1/default/check", {"identifiers": email(ADA), "purpose": "marketing.email", "service": "newsletter"}
    )
    mails("newsletter", decision_id=allowed["decision_id"])
    ida, watching = Window(browser, "ida"), Window(browser, "ole", timezone_id="Asia/Tokyo")
    ida.look_up("ada@example.com")
    watching.look_up("ada@example.com")
    expect(ida.page.get_by_role("row", name="newsletter")).to_contain_text("The person said nothing")
    expect(watching.page.locator("time small").first).to_contain_text("UTC")
    ida.page.get_by_role("checkbox", name="sale").check()
    ida.press("Opt out of what is ticked")
    ida.sees("Opted out of sale")
    assert "ada" not in ida.page.url
    ida.press("Opt out of everything")
    ida.sees("It is in force on every node")
    (FOLDER / "receipt.json").write_bytes(ida.download("Download the receipt"))
    mails("old-crm", after=10)
    expect(ida.page.get_by_role("row", name="old-crm")).to_contain_text("used the data after the opt-out")
    expect(ida.page.get_by_role("row", name="newsletter")).to_contain_text("It asked before the opt-out")
    ida.picture("console-person")
    assert b"old-crm" in ida.download("Export all as a table", "button")
    # An open page follows.
    watching.sees("The person opted out")
    watching.page.get_by_role("checkbox", name="analytics").check()
    # She wants one thing after all, and that is proven.
    ida.page.get_by_text("Opt this person in").click()
    ida.page.get_by_role("checkbox", name="marketing.email").last.check()
    ida.page.get_by_label("What the person saw and said").fill("called us\n" + HOSTILE)
    ida.page.get_by_label("They are telling me right now").check()
    ida.press("Opt in")
    ida.sees("Opted in to marketing.email")
    # A page on which somebody is at work says that it is outdated.
    watching.press("Show what holds now")
    watching.sees("The person opted in")
    ida.page.get_by_text("What proves it").click()
    ida.page.get_by_label("Why you read it").fill("she asked")
    ida.press("Show it")
    ida.sees("called us")
    ida.sees(HOSTILE)
    is_sound(ida, "evidence")
    ida.page.get_by_text("Erase it for good").click()
    ida.press("Erase the evidence")
    ida.sees("nobody can read it any more")
    wrong = "not an address @ all"
    ida.page.get_by_label("Address, number or account").fill(wrong)
    ida.page.get_by_label("Which of them").select_option("email")
    ida.press("Look up")
    ida.sees("Invalid identifier")
    assert ida.page.get_by_label("Address, number or account").input_value() == wrong, "what was written is lost"
    return ida, watching


def two_principals(ida, ole):
    ida.open("/overrides")
    ida.page.get_by_label("Purposes").fill("marketing")
    ida.page.get_by_label("Services that may go on").fill("no such/service")
    ida.page.get_by_label("Why").fill(HOSTILE)
    ida.press("Propose")
    ida.sees("malformed")
    assert ida.page.get_by_label("Why").input_value() == HOSTILE, "what was written is lost"
    ida.page.get_by_label("Services that may go on").fill("newsletter")
    ida.press("Propose")
    ida.sees("until somebody else approves it")
    ida.open("/approvals")
    ida.sees("somebody else has to approve it")
    ole.open("/approvals")
    ole.sees(HOSTILE)
    everybody_can_use(ole, "approvals")
    ole.press("Approve")
    ole.sees("in force")
    ole.open("/overrides")
    ole.press("End it now")
    ole.sees("the opt-outs hold again")


def purposes(ida, ole):
    ida.open("/purposes")
    ida.page.locator("#change input[name=name]").fill("marketing.post")
    ida.page.get_by_label("Description for people").fill(HOSTILE)
    ida.press("Show what it would do")
    ida.sees("Nothing is changed yet")
    ida.press("Save")
    ida.sees("is saved")
    ida.sees(HOSTILE)
    ida.page.get_by_role("link", name="marketing.post").click()
    ida.page.get_by_label("are allowed, until they opt out").check()
    ida.press("Save")
    ida.sees("can turn a no into a yes")
    propose(ida, "Letters to customers need no consent")
    ole.open("/approvals")
    ole.sees("Letters to customers need no consent")
    ole.sees("Today they are denied")
    ole.picture("console-approvals")
    ole.press("Turn down")
    ole.sees("The change is withdrawn")
    ida.page.get_by_label("Version").fill("1")
    ida.page.get_by_label("Version").press("Enter")
    ida.sees("built for schema version 1")
    floor = ida.page.get_by_role("region", name="Schema floor")
    for version, said in (("1", "The floor is set"), ("0", "can turn a no into a yes")):
        floor.get_by_label("Version").fill(version)
        floor.get_by_role("button", name="Save").click()
        ida.sees(said)
    propose(ida, "Set too early")
    ida.open("/approvals")
    ida.press("Withdraw")
    ida.sees("The change is withdrawn")
    ida.open("/purposes")
    floor.get_by_label("Version").fill("0")
    floor.get_by_role("button", name="Save").click()
    propose(ida, "Set too early after all")
    ole.open("/approvals")
    ole.press("Approve")
    ole.sees("The change is approved")


def propose(window, reason):
    window.page.get_by_role("textbox", name="Why").fill(reason)
    window.press("Propose it to somebody else")
    window.sees("once somebody else approves it")


def namespaces(ida):
    ida.open("/namespaces")
    for name, said in ((HOSTILE, "namespace"), ("outlet", "is added")):
        ida.page.get_by_label("Name of a new namespace").fill(name)
        ida.press("Add")
        expect(ida.page.locator("[data-said]")).to_contain_text(said)
    for parent, said in (("default", "The settings are saved"), ("", "can turn a no into a yes")):
        ida.page.get_by_role("link", name="outlet").click()
        ida.page.get_by_label("Namespace above it").fill(parent)
        ida.press("Save")
        ida.sees(said)
    propose(ida, HOSTILE)


def choose(window, section, text):
    form = window.page.get_by_role("region", name=section)
    form.locator("[name=purpose]").select_option("marketing.email")
    form.get_by_label("Drag the file here").set_input_files(
        {"name": "people.csv", "mimeType": "text/csv", "buffer": text.encode()}
    )


def lists(ida, ole):
    ida.open("/lists")
    choose(ida, "Import people", "%PDF-1.7")
    ida.sees("it is a PDF document")
    choose(ida, "Import people", f"email,id,{HOSTILE}\nbob@example.com,account:{HOSTILE},x\n")
    ida.sees(HOSTILE)
    is_sound(ida, "a list as it is understood")
    choose(
        ida,
        "Import people",
        "Name;E-Mail\n" + "".join(f"N;reader{it}@example.com\n" for it in range(1500)) + "Eve;eve at home\n",
    )
    ida.sees("1,500 rows would be opted out")
    ida.picture("console-lists")
    ida.press("Import")
    ida.sees("Imported 1,500 rows")
    assert b"eve at home" in ida.download("Download the refused rows")
    # More than the 2 MB that browsers take for an address.
    others = "".join(f"other{it}@example.com,{'x' * 3000}\n" for it in range(1000))
    choose(ida, "Scrub a list", "email,note\nreader7@example.com,\n" + others)
    ida.press("Scrub")
    assert ida.download("the rows that may be used").decode() == "email,note\n" + others
    assert b"reader7@example.com,,OPTED_OUT" in ida.download("the others")
    ida.page.get_by_text("Take it back").click()
    propose(ida, "The wrong file")
    ole.open("/approvals")
    ole.page.locator("section", has_text="The wrong file").get_by_role("button", name="Approve").click()
    ida.sees("Taken back")


def audit(ida):
    ida.open("/audit")
    ida.page.get_by_label("Service").fill("old-crm")
    ida.press("Search")
    ida.sees("used the data after the opt-out")
    [row] = csv.DictReader(ida.download("Export as a table", "button").decode().splitlines())
    assert (row["kind"], row["service"]) == ("VIOLATION", "old-crm")
    assert json.loads(ida.download("Export as JSON Lines", "button"))["id"] == row["id"]
    assert json.loads(ida.download(row["revision"]))["refrain:event"]["id"] == row["id"]
    ida.open("/audit?kind=CHANGE_PROPOSED")
    ida.sees(HOSTILE)


def long_history(ida):
    """Prints how long the pages of two people take; `TEST_EVENTS` says how many events the second has."""

    def flap(who, purpose, times):
        for turn in range(times):
            wish = (
                {"preferences": {purpose: "in"}, "evidence": {"statement": "a test"}}
                if turn % 2
                else {"preferences": {purpose: "out"}}
            )
            call("PATCH", "/v1/default/preferences", {"identifiers": email(who), **wish})

    took = {10: [], int(os.environ.get("TEST_EVENTS", 30)): []}
    for count in took:
        flap(f"{count}@example.com", "sale", count)
    for count in list(took) * 15:
        began = time.monotonic()
        assert ida.context.request.post(
            URL + "/console/person", form={"who": f"{count}@example.com"}, headers={"origin": URL}
        ).ok
        took[count].append(time.monotonic() - began)
    for count, times in took.items():
        print(f"a person with {count} events: answered after {statistics.median(times) * 1000:.1f} ms")
        ida.look_up(f"{count}@example.com")
        is_sound(ida, f"a person with {count} events")
    ida.press("Older ones")
    ida.sees("How this came about")
    ida.open("/anomalies")
    ida.press("Look the person up")
    ida.sees("Record by record")


def every_page(window):
    window.complaints.clear()
    for path in PAGES:
        window.open(path)
        is_sound(window, "/console" + path)
    assert not window.complaints, window.complaints


def without_script(browser):
    window = Window(browser, "ida", java_script_enabled=False)
    window.look_up(ADA)
    window.sees("UTC")
    window.open("/lists")
    choose(window, "Import people", "email\neve@example.com\n")
    window.press("Import")
    window.sees("Imported 1 row")
    expect(window.page.get_by_role("progressbar")).to_have_count(0)


def a_session_ends(ole):
    ole.look_up("bob@example.com")
    [cookie] = ole.context.cookies()
    ole.context.add_cookies([{**cookie, "value": cookie["value"][::-1]}])
    expect(ole.page.get_by_text("Your session has ended")).to_be_visible()
    ole.press("Opt out of everything")
    ole.sees("nothing was changed")
    ole.page.get_by_label("Access token").fill("ole")
    ole.press("Sign in")
    ole.sees("Look somebody up")


def a_node_ends(ida):
    ida.open("/cluster")
    ida.picture("console-cluster")
    ida.open("/lists")
    os.kill(PID, signal.SIGKILL)
    expect(ida.page.get_by_text("This node doesn't answer")).to_be_visible()
    choose(ida, "Import people", "email\neve@example.com\n")
    ida.sees("The answer broke off")


with chromium() as browser:
    signing_in(browser)
    ida, ole = support(browser)
    two_principals(ida, ole)
    purposes(ida, ole)
    lists(ida, ole)
    namespaces(ida)
    audit(ida)
    a_session_ends(ole)
    long_history(ida)
    every_page(ida)
    without_script(browser)
    a_node_ends(ida)
