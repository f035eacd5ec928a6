"""Checks that every console page of `refrain demo` has something to show. URL is the demo's first node.

Also checks that an opt-out stops the tracker of the demo's shop, whose URL is in the variable SHOP.
"""

import os

from browser import ADA, PAGES, Window, check_page, chromium, expect

PICTURES = {"": "overview", "/reports": "reports", "/approvals": "approvals", "/cluster": "cluster"}

with chromium() as browser:
    window = Window(browser)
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
    assert not window.errors, window.errors
    window.page.goto(os.environ["SHOP"])
    expect(window.page.locator("#state")).to_have_text("running")
    window.press("Your privacy choices")
    window.expect_text("Your opt-out request is honored")
    expect(window.page.locator("#state")).to_have_text("stopped")
    window.screenshot("shop")
    window.press("Accept tracking")
    expect(window.page.locator("#state")).to_have_text("running")
