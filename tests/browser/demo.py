"""Checks that every console page of `refrain demo` has something to show. URL is the demo's first node.

Also checks two-person approval with the demo's roles, and that an opt-out stops the tracker of the
demo's shop, whose URL is in the variable SHOP.
"""

import os

from browser import ADA, PAGES, URL, Window, check_page, chromium, expect, reload_until

PICTURES = {"": "overview", "/reports": "reports", "/approvals": "approvals", "/cluster": "cluster"}


def approve_pending_override(window: Window) -> None:
    window.open("/approvals")
    window.expect_text("Finish a delayed partner export")
    window.page.get_by_label("I understand").check()
    window.press("Suspend opt-outs")
    window.expect_text("Override approved and active")


def undo_import_on_phone(window: Window) -> None:
    window.page.set_viewport_size({"width": 360, "height": 860})
    window.open("/lists")
    row = window.page.get_by_role("row", name="crm-migration")
    row.get_by_text("Undo import").click()
    row.get_by_role("textbox", name="Reason").fill("The wrong file")
    window.press("Request approval")
    window.expect_text("once someone else approves it")
    window.open("/approvals")
    window.expect_text("someone else must approve it")
    window.press("Switch to support")
    window.expect_text("you are support")
    window.press("Approve")
    window.expect_text("Change approved and applied")
    window.press("Switch to privacy-officer")
    window.expect_text("you are privacy-officer")
    window.open("/lists")
    expect(row).to_contain_text("Undone")
    window.page.set_viewport_size({"width": 1200, "height": 860})


with chromium() as browser:
    window = Window(browser)
    window.open("")
    reload_until(window, lambda page: "still counting" not in page)
    for path in PAGES:
        if path == "/person":
            window.look_up(ADA)
            window.screenshot("console-person")
        else:
            window.open(path)
        if path == "/overrides":
            window.expect_text("Product recall notice")
        else:
            expect(window.page.locator("main .empty"), path).to_have_count(0)
        if path in PICTURES:
            window.screenshot("console-" + PICTURES[path])
        check_page(window, "/console" + path)
    approve_pending_override(window)
    undo_import_on_phone(window)
    # The commands that the demo prints have no access token.
    assert window.page.request.get(URL + "/admin/v1/changes").ok
    assert not window.errors, window.errors
    window.page.goto(os.environ["SHOP"])
    expect(window.page.locator("#state")).to_have_text("running")
    window.press("Do not sell or share my personal information")
    window.expect_text("Your opt-out request is honored")
    expect(window.page.locator("#state")).to_have_text("stopped")
    window.screenshot("shop")
    window.press("Accept tracking")
    expect(window.page.locator("#state")).to_have_text("running")
