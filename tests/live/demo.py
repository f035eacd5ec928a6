"""Checks that every console page of `refrain demo` has something to show. URL is the demo's first node."""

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
