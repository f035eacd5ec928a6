"""Browser tests for the console: every page and action, invalid input, concurrent sessions and node failure."""

import csv
import json
import os
import re
import signal
import statistics
import time

from browser import (
    ADA,
    DIRECTORY,
    PAGES,
    PID,
    URL,
    XSS_PAYLOAD,
    Window,
    assert_accessible,
    call,
    check_page,
    chromium,
    email,
    expect,
    report_email,
    send_allowed_email,
)


def sign_in(browser):
    stranger = Window(browser)
    stranger.open("/cluster")
    stranger.page.get_by_label("Access token").fill("guessed")
    stranger.press("Sign in")
    stranger.expect_text("Sign-in failed")
    assert_accessible(stranger, "sign in")
    guest = Window(browser, "guest")
    expect(guest.page.get_by_role("navigation").get_by_role("link")).to_have_text(
        ["Overview", "People", "Lists", "Purposes", "Namespaces"]
    )
    guest.look_up(ADA)
    expect(guest.page.get_by_role("button", name="Opt out")).to_have_count(0)
    for path in ("/overrides", "/services", "/anomalies", "/audit"):
        guest.open(path)
        guest.expect_text("lacks the permission")
    guest.open("/cluster")
    guest.expect_text("lacks the permission")
    guest.press("Sign out")
    expect(guest.page.get_by_label("Access token")).to_be_visible()


def support(browser):
    """Looks up why Ada got an email, opts Ada out of everything, gets a receipt and finds the violating service."""
    send_allowed_email()
    ida, observer = Window(browser, "ida"), Window(browser, "ole", timezone_id="Asia/Tokyo")
    ida.look_up("ada@example.com")
    observer.look_up("ada@example.com")
    expect(ida.timeline("newsletter used")).to_contain_text("No preference is recorded")
    expect(observer.page.locator("time").first).to_contain_text("GMT+9")
    ida.page.get_by_label("Ticket reference").fill("SUP-2")
    ida.press("Opt out of Sale of data")
    expect(ida.page.get_by_role("checkbox", name="Sale of data")).to_be_checked()
    expect(ida.page.get_by_label("Ticket reference")).to_have_value("SUP-2")
    ida.page.get_by_label("Ticket reference").clear()
    ida.opt_out("Opt out of selected")
    ida.expect_text("Opted out of Sale of data")
    assert "ada" not in ida.page.url
    ida.opt_out()
    ida.expect_text("The opt-out is now in effect")
    (DIRECTORY / "receipt.json").write_bytes(ida.download("Download the receipt"))
    report_email("old-crm", after=10)
    expect(ida.timeline("old-crm")).to_contain_text("used the data after the opt-out")
    expect(ida.timeline("newsletter used")).to_contain_text("The service ran its check before the person opted out")
    assert b"old-crm" in ida.download("Export CSV", "button")
    # An open page updates automatically.
    observer.expect_text("The person opted out")
    observer.page.get_by_label("Ticket reference").fill("SUP-1")
    # Record consent for one purpose, with evidence.
    ida.page.get_by_label("Ticket reference").fill("SUP-3")
    ida.press("Record consent to Weekly newsletter")
    expect(ida.page.get_by_label("Ticket reference")).to_have_value("SUP-3")
    ida.page.get_by_label("Evidence of consent").fill("called us\n" + XSS_PAYLOAD)
    ida.page.get_by_label("The person is giving consent now").check()
    ida.press("Record consent")
    ida.expect_text("Opted in to Weekly newsletter")
    ida.page.reload()
    ida.expect_text("The person opted in to Weekly newsletter")
    ida.page.get_by_role("link", name="People").click()
    ida.expect_text("Find a person")
    ida.look_up("bob@example.com")
    ida.look_up("ada@example.com")
    ida.open("/services")
    ida.page.go_back()
    expect(ida.page.get_by_role("heading", name="ada@example.com")).to_be_visible()
    assert "ada" not in ida.page.url
    # A page with unsaved input offers a refresh instead of updating automatically.
    observer.press("Refresh")
    observer.expect_text("The person opted in")
    ida.page.get_by_text("View evidence").click()
    ida.page.get_by_label("Reason for access").fill("access request")
    ida.press("Show evidence")
    ida.expect_text("called us")
    ida.expect_text(XSS_PAYLOAD)
    check_page(ida, "evidence")
    ida.page.get_by_text("Permanently erase evidence").click()
    ida.press("Erase evidence")
    ida.expect_text("Permanently erased the evidence")
    ida.look_up("zoe@example.com")
    ida.opt_out()
    ida.page.get_by_text("Erase this person").click()
    ida.page.get_by_label("Include linked identifiers").check()
    ida.press("Preview erasure")
    ida.expect_text("Nothing has been erased yet")
    check_page(ida, "erasure preview")
    ida.press("Erase permanently")
    assert b"refrain-signature" in ida.download("Download the signed confirmation")
    ida.expect_text("Person erased")
    check_page(ida, "erasure")
    wrong = "not an address @ all"
    ida.page.get_by_label("Email, phone number or account ID").fill(wrong)
    ida.page.get_by_label("Identifier type").select_option("email")
    ida.press("Look up")
    ida.expect_text("Invalid identifier")
    assert ida.page.get_by_label("Email, phone number or account ID").input_value() == wrong, "the form lost its input"
    return ida, observer


def two_person_approval(ida, ole):
    ida.open("/overrides")
    ida.page.get_by_label("Marketing", exact=True).check()
    ida.page.get_by_label("Services").fill("no such/service")
    ida.page.get_by_label("Reason").fill(XSS_PAYLOAD)
    ida.press("Request approval")
    ida.expect_text("the name must be at most 128 characters")
    assert ida.page.get_by_label("Reason").input_value() == XSS_PAYLOAD, "the form lost its input"
    ida.page.get_by_label("Services").fill("newsleter")
    ida.press("Request approval")
    ida.expect_text("The override takes effect once someone else approves it")
    ida.expect_text("No service named newsleter has been seen")
    check_page(ida, "proposed override")
    ida.open("/approvals")
    ida.expect_text("someone else must approve it")
    ole.open("/approvals")
    ole.expect_text(XSS_PAYLOAD)
    ole.expect_text("This suspends everyone's opt-outs")
    ole.expect_text("No service named newsleter has been seen")
    check_page(ole, "approvals")
    ole.page.get_by_label("I understand").check()
    ole.press("Suspend opt-outs")
    ole.expect_text("Override approved and active")
    ole.open("/overrides")
    ole.press("Revoke")
    ole.expect_text("Opt-outs apply again")


def purposes(ida, ole):
    ida.open("/purposes")
    ida.page.locator("#change input[name=name]").fill("marketing.post")
    ida.page.get_by_label("Public description").fill(XSS_PAYLOAD)
    expect(ida.page.get_by_label("Same as the parent")).to_be_checked()
    ida.page.get_by_label("Denied until the person opts in").check()
    ida.page.get_by_label("Denied in").fill("eu, gb")
    ida.page.get_by_label("Consent text version").fill("2026-03")
    ida.press("Preview")
    ida.expect_text("Preview only")
    ida.press("Save")
    ida.expect_text("was saved")
    ida.expect_text(XSS_PAYLOAD)
    ida.page.get_by_role("link", name="Post", exact=True).click()
    ole.open("/purposes?name=marketing.post")
    ole.page.get_by_label("Public description").fill("Letters")
    for version, expected in (("", "version cannot be removed"), ("2026-09", "invalidates every consent")):
        ida.page.get_by_label("Consent text version").fill(version)
        ida.press("Save")
        ida.expect_text(expected)
    expect(ida.page.locator("#change input[name=name]")).not_to_be_editable()
    check_page(ida, "new consent text")
    ida.page.get_by_label("I understand").check()
    ida.press("Save")
    ida.expect_text("Denied, denied in EU, denied in GB (consent text 2026-09)")
    ole.press("Save")
    ole.expect_text("has changed since you opened this form")
    check_page(ole, "stale purpose form")
    ida.page.get_by_role("link", name="Post", exact=True).click()
    ida.page.get_by_label("Denied in").clear()
    ida.page.get_by_label("Allowed until the person opts out").check()
    ida.press("Save")
    ida.expect_text("permits additional use of personal data")
    propose(ida, "Letters to customers need no consent")
    ole.open("/approvals")
    ole.expect_text("Letters to customers need no consent")
    ole.expect_text("Currently they are denied")
    ole.press("Reject")
    ole.expect_text("Change withdrawn")
    ida.page.get_by_text("For engineers").click()
    floor = ida.page.get_by_role("region", name="Schema floor")
    floor.get_by_label("Version").fill("1")
    floor.get_by_label("Version").press("Enter")
    ida.expect_text("would need version 1")
    check_page(ida, "schema floor")
    for version, expected in (
        ("1", "Schema floor saved"),
        ("0", "permits additional use of personal data"),
    ):
        ida.open("/purposes")
        ida.page.get_by_text("For engineers").click()
        floor.get_by_label("Version").fill(version)
        floor.get_by_role("button", name="Save").click()
        ida.expect_text(expected)
    propose(ida, "Set too early")
    ida.open("/approvals")
    ida.press("Withdraw")
    ida.expect_text("Change withdrawn")
    ida.open("/purposes")
    ida.page.get_by_text("For engineers").click()
    floor.get_by_label("Version").fill("0")
    floor.get_by_role("button", name="Save").click()
    propose(ida, "Set too early after all")
    ole.open("/approvals")
    ole.press("Approve")
    ole.expect_text("Change approved and applied")


def propose(window, reason):
    window.page.get_by_role("textbox", name="Reason").fill(reason)
    window.press("Request approval")
    window.expect_text("once someone else approves it")


def namespaces(ida):
    ida.open("/namespaces")
    for name, expected in ((XSS_PAYLOAD, "namespace"), ("outlet", "was added")):
        ida.page.get_by_label("New namespace name").fill(name)
        ida.press("Add namespace")
        expect(ida.page.locator("[data-said]")).to_contain_text(expected)
    for parent, expected in (
        ("default", "Settings saved"),
        ("", "permits additional use of personal data"),
    ):
        ida.page.get_by_role("link", name="outlet", exact=True).click()
        ida.page.get_by_label("Parent namespace").fill(parent)
        ida.press("Save")
        ida.expect_text(expected)
    propose(ida, XSS_PAYLOAD)


def lists(ida, ole):
    ida.open("/lists")
    ida.choose_file("Import opt-outs", "%PDF-1.7")
    ida.expect_text("is a PDF document")
    ida.choose_file("Import opt-outs", f"email,id,{XSS_PAYLOAD}\nbob@example.com,account:{XSS_PAYLOAD},x\n")
    ida.expect_text(XSS_PAYLOAD)
    check_page(ida, "import preview")
    ida.choose_file(
        "Import opt-outs", "to,from,status\na@example.com,x@example.org,gone\nb@example.com,y@example.org,here\n"
    )
    for answer in ("to", "gone (1 row)"):
        ida.page.get_by_label(answer, exact=True).check()
        check_page(ida, "import question")
        ida.press("Continue")
    ida.expect_text("1 row will be opted out")
    ida.press("Import")
    ida.expect_text("Imported 1 row")
    ida.choose_file(
        "Import opt-outs",
        "Name;E-Mail\n" + "".join(f"N;reader{n}@example.com\n" for n in range(1500)) + "Eve;eve at home\n",
    )
    ida.expect_text("1,500 rows will be opted out")
    ida.screenshot("console-lists")
    ida.press("Import")
    ida.expect_text("Opt out everyone in this file?")
    check_page(ida, "import confirmation")
    ida.press("Opt out all 1,500 rows")
    ida.expect_text("Imported 1,500 rows")
    assert b"eve at home" in ida.download("Download rejected rows")
    # The result exceeds the 2 MB limit that browsers place on URLs.
    others = "".join(f"other{n}@example.com,{'x' * 3000}\n" for n in range(1000))
    ida.choose_file("Scrub a list", "email,note\nreader7@example.com,\n" + others)
    ida.press("Scrub")
    assert ida.download("Download allowed rows").decode() == "email,note\n" + others
    assert b"reader7@example.com,,OPTED_OUT" in ida.download("Download denied rows")
    ida.page.get_by_text("Undo import").first.click()
    propose(ida, "The wrong file")
    ole.open("/approvals")
    ole.page.locator("section", has_text="The wrong file").get_by_role("button", name="Approve").click()
    ida.expect_text("Undone")


def audit(ida):
    ida.open("/audit")
    ida.page.get_by_text("More filters").click()
    ida.page.get_by_label("Service").fill("old-crm")
    ida.press("Search")
    ida.expect_text("used the data after the opt-out")
    [row] = csv.DictReader(ida.download("Export CSV", "button").decode().splitlines())
    assert (row["kind"], row["service"]) == ("VIOLATION", "old-crm")
    assert json.loads(ida.download("Export JSON Lines", "button"))["id"] == row["id"]
    assert json.loads(ida.download(row["revision"]))["refrain:event"]["id"] == row["id"]
    ida.open("/audit?kind=CHANGE_PROPOSED")
    ida.expect_text(XSS_PAYLOAD)


def long_history(ida):
    """Prints the page latency for two people. `TEST_EVENTS` sets the number of events for the second one."""

    def flap(person, purpose, times):
        for turn in range(times):
            body = (
                {"preferences": {purpose: "in"}, "evidence": {"statement": "a test"}}
                if turn % 2
                else {"preferences": {purpose: "out"}}
            )
            call("PATCH", "/v1/default/preferences", {"identifiers": email(person), **body})

    latencies = {10: [], int(os.environ.get("TEST_EVENTS", 30)): []}
    for count in latencies:
        flap(f"{count}@example.com", "sale", count)
    for count in list(latencies) * 15:
        started = time.monotonic()
        assert ida.context.request.post(
            URL + "/console/person", form={"who": f"{count}@example.com"}, headers={"origin": URL}
        ).ok
        latencies[count].append(time.monotonic() - started)
    for count, times in latencies.items():
        print(f"a person with {count} events: median latency {statistics.median(times) * 1000:.1f} ms")
        ida.look_up(f"{count}@example.com")
        check_page(ida, f"a person with {count} events")
    ida.press("Older events")
    ida.expect_text("Timeline")
    ida.open("/anomalies")
    ida.press("View person")
    ida.expect_text("Preference records")


def every_page(window):
    window.errors.clear()
    for path in PAGES:
        window.open(path)
        check_page(window, "/console" + path)
        text = window.page.locator("main").inner_text()
        names = "" if path == "/purposes" else r"ai_training|marketing\.email|"
        jargon = re.findall(names + "schema|floor", text, re.IGNORECASE)
        assert not jargon, (path, jargon)
    assert not window.errors, window.errors


def without_script(browser):
    window = Window(browser, "ida", java_script_enabled=False)
    window.look_up(ADA)
    window.expect_text("UTC")
    window.open("/lists")
    window.choose_file("Import opt-outs", "email\neve@example.com\nfay@example.com\n")
    window.page.get_by_label("Confirmed rows").fill("2")
    window.press("Import")
    window.expect_text("Imported 2 rows")
    expect(window.page.get_by_role("progressbar")).to_have_count(0)


def session_expiry(ole):
    ole.look_up("bob@example.com")
    [cookie] = ole.context.cookies()
    ole.context.add_cookies([{**cookie, "value": cookie["value"][::-1]}])
    expect(ole.page.get_by_text("Your session has expired")).to_be_visible()
    ole.opt_out()
    ole.expect_text("no changes were made")
    ole.page.get_by_label("Access token").fill("ole")
    ole.press("Sign in")
    ole.expect_text("Look up a person")


def node_failure(ida):
    ida.open("/lists")
    os.kill(PID, signal.SIGKILL)
    expect(ida.page.get_by_text("This node is not responding")).to_be_visible()
    ida.choose_file("Import opt-outs", "email\neve@example.com\n")
    ida.expect_text("The response was interrupted")


with chromium() as browser:
    sign_in(browser)
    ida, ole = support(browser)
    two_person_approval(ida, ole)
    purposes(ida, ole)
    lists(ida, ole)
    namespaces(ida)
    audit(ida)
    session_expiry(ole)
    long_history(ida)
    every_page(ida)
    without_script(browser)
    node_failure(ida)
