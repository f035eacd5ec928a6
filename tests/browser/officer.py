"""Browser tests for a privacy officer's work: staff entries, reports and documents. Runs after `officer_setup.py`."""

import base64
import csv
import io
import json
import time
import zipfile
from datetime import UTC, datetime, timedelta

from browser import ADA, ALL_SCREENS, DIRECTORY, URL, XSS_PAYLOAD, Window, call, check_page, chromium, email, expect

FORMULA = "=HYPERLINK(1) " + XSS_PAYLOAD
REQUESTED = (datetime.now(UTC) - timedelta(days=3)).date().isoformat()


def check(window, label):
    check_page(window, label, ALL_SCREENS)
    assert not window.page.evaluate("window.ran"), label


def follow(window, name):
    window.page.get_by_role("link", name=name, exact=True).first.click()


def cells(window, table, row):
    """Returns the cells of the row whose first cell is `row`."""
    page = window.page
    rows = page.get_by_role("table", name=table, exact=True).get_by_role("row")
    return rows.filter(has=page.get_by_text(row, exact=True)).locator("th, td")


def read_csv(data):
    return list(csv.DictReader(io.StringIO(data.decode("utf-8-sig"))))


def check_document(window, name, data):
    """Opens a downloaded document, and leaves it in the directory for offline verification."""
    (DIRECTORY / name).write_bytes(data)
    window.page.goto((DIRECTORY / name).as_uri())
    for text in ("Example Shop", ADA):
        expect(window.page.locator("body")).to_contain_text(text)
    check(window, name)


def sale_opt_outs_last_quarter(ida):
    follow(ida, "Reports")
    ida.press("Last quarter")
    expect(cells(ida, "By purpose", "Sale of data")).to_have_text(["Sale of data", "5", "0", "0", "6", "0"])


def service_that_ignored_an_opt_out(ida):
    attention = ida.page.get_by_role("region", name="Needs attention")
    expect(attention).to_contain_text("old-crm used the data after the opt-out")


def what_to_show_ada(ida):
    ida.page.get_by_label("Look up a person's preferences").fill(ADA)
    ida.press("Look up")
    (DIRECTORY / "confirmation.html").write_bytes(ida.download("Download confirmation", "button"))


def questions(ida):
    """Answers each question from the overview, using only visible labels."""
    for question in (sale_opt_outs_last_quarter, service_that_ignored_an_opt_out, what_to_show_ada):
        started = time.monotonic()
        ida.open("")
        question(ida)
        print(f"{question.__name__}: {time.monotonic() - started:.1f} s")
        check(ida, question.__name__)
    ida.open("/services")
    expect(ida.page.get_by_role("table", name="Services").get_by_role("row").nth(1)).to_contain_text("old-crm")
    check(ida, "services")


def name_is_not_taken_for_an_account(ida):
    ida.look_up("Ada Lovelace")
    ida.expect_text("This looks like a name")
    expect(ida.page.get_by_role("button", name="Opt out")).to_have_count(0)
    check(ida, "type question")
    before = call("GET", "/admin/v1/statistics")["total"]
    form = {"who": "Ada Lovelace", "what": "all", "channel": "PHONE"}
    forced = ida.context.request.post(URL + "/console/person/opt-out", form=form, headers={"origin": URL})
    assert forced.status == 400 and call("GET", "/admin/v1/statistics")["total"] == before
    ida.look_up("ada@exmaple.com")
    expect(ida.page.get_by_role("status").first).to_contain_text("No record for this email address")
    check(ida, "typo")
    ida.press(ADA)
    ida.expect_text("Opted out of 1 purpose")


def reports_survive_a_restart(ida):
    ida.look_up(ADA)
    expect(ida.timeline("newsletter used")).to_contain_text("The service ran its check before the person opted out")
    expect(ida.page.get_by_role("table", name="Decisions").get_by_role("row").nth(1)).to_be_in_viewport()


def staff_entry(ida):
    ida.look_up(ADA)
    ida.page.get_by_label("Received by").select_option(label="Letter")
    ida.page.get_by_label("Ticket reference").fill(FORMULA)
    ida.page.get_by_label("Date of request").fill(REQUESTED)
    ida.press("Opt out of all")
    ida.expect_text(f"Opted out of all non-essential purposes for the email address {ADA}")
    receipt = ida.download("Download the receipt")
    (DIRECTORY / "receipt.json").write_bytes(receipt)
    event = json.loads(receipt)["refrain:event"]
    assert (event["signal"], event["channel"], event["expressed_at"][:10]) == ("operator", "letter", REQUESTED), event
    assert b"HYPERLINK" not in receipt
    ida.page.get_by_text("View reference").click()
    ida.page.get_by_label("Reason for access").fill("complaint")
    ida.press("Show reference")
    ida.expect_text(FORMULA)
    check(ida, "staff entry")


def confirmation_and_dossier(ida):
    ida.look_up(ADA)
    confirmation = ida.download("Download confirmation", "button")
    without_evidence = zipfile.ZipFile(io.BytesIO(ida.download("Download dossier", "button")))
    assert b"HYPERLINK" not in without_evidence.read("dossier.html")
    ida.page.get_by_text("Include evidence in the dossier").click()
    ida.page.get_by_label("Reason for including evidence").fill("access request")
    dossier = zipfile.ZipFile(io.BytesIO(ida.download("Download dossier", "button")))
    history = read_csv(dossier.read("history.csv"))
    assert "Staff: Letter" in [row["source"] for row in history], history
    for row in history:
        assert json.loads(dossier.read(f"receipts/receipt-{row['revision']}.json"))["refrain:event"]["id"] == row["id"]
    check_document(ida, "dossier.html", dossier.read("dossier.html"))
    for text in (FORMULA, "newsletter used the data", "old-crm used the data"):
        ida.expect_text(text)
    check_document(ida, "confirmation.html", confirmation)
    expect(ida.page.get_by_role("row", name="Sale")).to_contain_text("Opted out")
    expect(ida.page.get_by_role("row", name="Sale")).to_contain_text(REQUESTED)
    expect(ida.page.get_by_role("link")).to_have_attribute("href", "https://privacy.example.com/u/verify")
    forged = confirmation.replace(b"ada@", b"eve@")
    for file, expected in ((forged, "could not be verified"), (confirmation, ADA)):
        ida.page.goto(URL + "/u/verify")
        ida.page.get_by_label("Your receipt").set_input_files(
            {"name": "a.html", "mimeType": "text/html", "buffer": file}
        )
        ida.press("Verify")
        ida.expect_text(expected)


def preview_counts_identifiers(ida):
    ida.open("/purposes")
    ida.page.locator("#change input[name=name]").fill("sale.brokers")
    ida.press("Preview")
    ida.expect_text("12 identifiers opted out")
    check(ida, "purpose preview")


def undone_import(ida, ole):
    ida.open("/lists")
    ida.choose_file("Import opt-outs", "email\n" + "".join(f"reader{n}@example.com\n" for n in range(40)))
    ida.expect_text("40 rows will be opted out")
    ida.press("Import")
    ida.press("Opt out all 40 rows")
    ida.page.get_by_text("Undo import").first.click()
    ida.page.get_by_role("textbox", name="Reason").fill("The wrong file")
    ida.press("Request approval")
    ida.expect_text("once someone else approves it")
    ole.open("/approvals")
    ole.press("Approve")
    ole.look_up("reader7@example.com")
    expect(ole.timeline("Import undone")).to_contain_text("opt-out removed for Weekly newsletter")
    check(ole, "undone import")


def dates_in_other_time_zones(browser):
    """A time appears once, in the browser's zone, and its tooltip has UTC."""
    for zone, name in (("Pacific/Kiritimati", "GMT+14"), ("Etc/GMT+12", "GMT-12")):
        window = Window(browser, "ida", timezone_id=zone)
        window.look_up(ADA)
        element = window.page.locator("time[title]").first
        at = datetime.fromisoformat(element.get_attribute("datetime"))
        expect(element).to_contain_text(name)
        expect(element).to_have_attribute("title", at.strftime("%Y-%m-%d %H:%M UTC"))
        window.context.close()


def override(ida, ole):
    ida.open("/overrides")
    ida.page.get_by_label("Marketing", exact=True).check()
    for label, value in (("Services", "newsletter"), ("Reason", FORMULA)):
        ida.page.get_by_label(label).fill(value)
    ida.press("Request approval")
    ida.expect_text("once someone else approves it")
    ole.open("/approvals")
    ole.expect_text("newsletter may use the data of every person who opted out of Marketing")
    check(ole, "dangerous approval")
    ole.page.get_by_label("I understand").check()
    ole.press("Suspend opt-outs")
    ole.expect_text("Override approved and active")


def reports(ida):
    call("PATCH", "/v1/default/preferences", {"identifiers": email("bob@example.com"), "preferences": {"sale": "out"}})
    ida.open("/reports")
    ida.page.get_by_role("combobox", name="Source").select_option(label="Staff")
    ida.press("Apply")
    expect(cells(ida, "By source", "Staff: Letter")).to_have_text(["Staff: Letter", "1", "0", "0"])
    expect(cells(ida, "By namespace", "default")).to_have_text(["default", "1", "0", "0"])
    ida.page.get_by_text("Show as a table").click()
    check(ida, "reports by source")

    ida.open("/reports?since=" + (datetime.now(UTC) - timedelta(days=200)).date().isoformat())
    ida.press("Compliance report")
    expect(cells(ida, "Opt-out requests", "Sale or sharing")).to_contain_text(["Sale or sharing", "8", "8", "0"])
    expect(ida.page.get_by_role("row", name="HYPERLINK")).to_contain_text(FORMULA)
    expect(ida.page.get_by_role("row", name="old-crm")).to_contain_text("after the opt-out")
    expect(ida.page.get_by_role("table", name="Imports")).to_contain_text("Undone")
    check(ida, "compliance report")
    rows = read_csv(ida.download("Download CSV"))
    section = {row["section"]: row for row in rows}
    assert (section["requests"]["opt_out_requests"], section["import"]["list_rows"]) == ("8", "40"), rows
    assert 0 < float(section["requests"]["median_days"]) < 110 and float(section["requests"]["mean_days"]) > 0
    assert [section["override"][column] for column in ("name", "by", "approved_by")] == ["'" + FORMULA, "ida", "ole"]
    assert (section["violation"]["name"], section["violation"]["count"]) == ("old-crm", "1")
    assert base64.b64decode(section["checkpoint"]["details"]).decode().split("\n")[1] == section["checkpoint"]["count"]
    ida.page.emulate_media(media="print")
    expect(ida.page.get_by_role("navigation")).to_be_hidden()
    ida.expect_text("Signed checkpoint")
    ida.page.emulate_media(media="screen")


def audit_log(ida):
    ida.open("/audit")
    for folded in ("Import into", "Import undone in"):
        expect(ida.page.locator("summary", has_text=folded)).to_have_count(1)
    ida.page.get_by_text("Import into").click()
    ida.expect_text("40 events")
    check(ida, "audit log")
    [approved] = [row for row in read_csv(ida.download("Export CSV", "button")) if row["kind"] == "OVERRIDE_BEGAN"]
    assert json.loads(approved["event"])["id"] == approved["id"] and approved["reason"] == "'" + FORMULA, approved
    ida.page.get_by_role("combobox", name="Purpose").select_option("sale")
    ida.page.get_by_role("combobox", name="Source").select_option(label="Staff")
    ida.press("Search")
    expect(ida.page.get_by_role("table", name="Events").get_by_role("row")).to_have_count(2)
    [row] = read_csv(ida.download("Export CSV", "button"))
    assert row["source"] == "Staff: Letter" and row["description"].startswith("Opted out of all purposes"), row


def changed_address(ida):
    new = "lovelace@example.com"
    call("PUT", "/admin/v1/namespaces/outlet", {})
    request = {"identifiers": email(new), "preferences": {"ai_training": "out"}}
    for namespace in ("default", "outlet"):
        call("PATCH", f"/v1/{namespace}/preferences", request)
    call("PATCH", "/v1/outlet/preferences", {**request, "identifiers": email(ADA)})
    ida.look_up(ADA, "default")
    ida.page.get_by_text("Add or replace an address").click()
    ida.page.get_by_label("New address").fill(new)
    ida.press("Preview change")
    ida.expect_text(f"It is opted out of AI training. This will also apply to {ADA}")
    ida.expect_text("One recorded in an unrelated namespace may cover only one address")
    check_page(ida, "address preview")
    ida.page.get_by_label("Both records belong to the same person").check()
    ida.press("Link address")
    ida.expect_text("all of the person's opt-outs apply to the new address")
    expect(ida.page.get_by_role("heading", name=new)).to_be_visible()
    expect(ida.timeline("AI training").last).to_contain_text(f"For {new}")
    for entry in ("Staff: Letter", "old-crm", "newsletter used"):
        expect(ida.timeline(entry)).to_contain_text("For a linked email address")
    expect(ida.page.locator("main")).not_to_contain_text("ai_training")
    ida.expect_text("Repeat this change in outlet, where the old address also has a record")
    check_page(ida, "changed address")
    assert REQUESTED.encode() in ida.download("Download confirmation", "button")
    ida.press("View in outlet")
    ida.expect_text("Opted out of 1 purpose")
    assert "lovelace" not in ida.page.url
    ida.look_up(ADA, "default")
    expect(ida.timeline("newsletter used")).to_contain_text(f"For {ADA}")


with chromium() as browser:
    ida, ole = Window(browser, "ida"), Window(browser, "ole")
    questions(ida)
    name_is_not_taken_for_an_account(ida)
    reports_survive_a_restart(ida)
    staff_entry(ida)
    confirmation_and_dossier(ida)
    preview_counts_identifiers(ida)
    undone_import(ida, ole)
    dates_in_other_time_zones(browser)
    override(ida, ole)
    reports(ida)
    audit_log(ida)
    changed_address(ida)
