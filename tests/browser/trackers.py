"""Browser tests of `refrain.js` that count the requests reaching a tracker. TEST_ONLY selects tests by name."""

import os
import re
import signal
import time
import types
import urllib.request
from datetime import UTC, datetime, timedelta

from browser import PID, URL, assert_accessible, call, expect
from website import SITE, Device, hits, new_account, prefer, reason, run_tests, site_link, until

BOTH = ["sale", "analytics"]
COOKIE = "refrain_choices"
COPY = {"script": "/refrain.js", "attributes": f'data-endpoint="{URL}"'}
FORM = f'<iframe title="Form" src="{URL}/u/form/do-not-sell" height="700"></iframe>'
NO_COOKIES = "Object.defineProperty(document, 'cookie', { get: () => '', set() {} });"
NO_STORAGE = """for (const [owner, name] of [[document, 'cookie'], [window, 'localStorage']]) {
    const deny = () => { throw new DOMException('blocked', 'SecurityError'); };
    Object.defineProperty(owner, name, { get: deny, set: deny });
}"""
CONSENT_STATE = "dataLayer.filter(entry => entry[0] === 'consent').map(entry => `${entry[1]} ${entry[2].ad_storage}`)"


def set_hidden(device, is_hidden):
    device.page.evaluate(
        """value => {
            Object.defineProperty(document, 'hidden', { value, configurable: true });
            document.dispatchEvent(new Event('visibilitychange'));
        }""",
        is_hidden,
    )


def metric(name):
    request = urllib.request.Request(URL + "/metrics", headers={"authorization": "Bearer ida"})
    with urllib.request.urlopen(request) as response:
        return float(re.search(f"^{name} (.*)", response.read().decode(), re.MULTILINE)[1])


def test_control_run_sees_requests_and_sets_no_cookie(browser):
    with Device(browser) as device:
        device.visit()
        device.expect_running(BOTH)
        device.expect_status("none")
        assert set(device.cookies()) == {"_sale_id", "_analytics_id"}


def test_anonymous_views_cause_no_write_and_no_read_index(_browser):
    reads = "refrain_read_round_seconds_count"
    revision, rounds, started = metric("refrain_revision"), metric(reads), time.monotonic()
    for _ in range(300):
        with urllib.request.urlopen(URL + "/u/defaults/default") as response:
            assert response.headers["cache-control"] == "public, max-age=60"
    assert metric("refrain_revision") == revision
    # Background tasks read a few times per second.
    assert metric(reads) - rounds <= 5 + 5 * (time.monotonic() - started)


def test_gpc_stops_tags_and_outlasts_the_signal(browser):
    with Device(browser, gpc=True) as device:
        device.visit()
        assert device.running() == ["analytics"]
        expect(device.page.get_by_role("status")).to_contain_text("opt-out signal is honored")
        assert device.choose({"sale": True, "analytics": True}) == {"ignored": ["sale"]}
        device.gpc = False
        device.visit()
        assert device.running() == ["analytics"] and "sale" not in device.hits
        device.gpc = True
        device.visit()
        device.running()
        device.choose({"sale": True, "sharing": True}, options="{ overrideGpc: true }")
        device.visit()
        device.expect_running(BOTH)


def test_gpc_is_recorded_once_and_beats_an_older_consent(browser):
    account = new_account()
    with Device(browser, gpc=True) as device:
        device.visit()
        device.running()
        prefer(account, {"sale": "in", "sharing": "in"})
        device.visit(account=account)
        device.expect_status("signal")
        assert reason(account, "sale") == "opted_out" and "sale" not in device.hits
        prefer(account, {"sale": "in", "sharing": "in"})
        device.visit(account=account)
        device.expect_running(BOTH)
        assert reason(account, "sale") == "opted_in"


def test_control_stops_all_tabs_and_deletes_cookies(browser):
    attributes = """data-cookies='{"sale": "_sale_* other", "analytics": ["_analytics_id"]}'"""
    with Device(browser) as device:
        other = device.new_tab()
        for page in other, device.page:
            device.visit(attributes=attributes, page=page, lang="de-AT")
            assert device.running(page) == BOTH
        device.page.evaluate("document.cookie = 'other=1; path=/shop'")
        device.page.evaluate("document.cookie = '_sale_2=1; path=/; secure; partitioned'")
        device.page.bring_to_front()
        device.page.locator("[data-refrain-opt-out]").press("Enter")
        device.wait("window.isDone && ran.length === 1", other)
        device.expect_running(["analytics"])
        expect(device.page.get_by_role("status")).to_have_text("Ihr Widerspruch wird beachtet.")
        assert set(device.cookies()) == {COOKIE, "_analytics_id"}
        assert re.fullmatch(r"1(~[a-z.]+-b-\d+){3}", device.cookies()[COOKIE])
        assert_accessible(types.SimpleNamespace(page=device.page), "the controls")


def test_form_stops_tags_before_it_asks_for_an_address(browser):
    with Device(browser) as device:
        # The script and the form may come from different hosts.
        device.visit(device.tag("sale") + FORM, script=URL.replace("127.0.0.1", "localhost") + "/u/refrain.js")
        device.expect_running(["sale"])
        form = device.page.frame_locator("iframe")
        expect(form.get_by_label("Email address")).to_be_hidden()
        form.locator("#browser").click()
        device.expect_running([])
        expect(form.get_by_role("status")).to_have_text("Your opt-out request is honored.")
        expect(form.get_by_label("Email address")).to_be_visible()
        # Without the script, the form cannot stop tags and must not claim to.
        device.visit(FORM, script="/missing.js")
        expect(form.get_by_label("Email address")).to_be_visible()
        expect(form.get_by_role("status", include_hidden=True)).to_be_empty()


def test_banner_choices_need_a_user_action(browser):
    on_load = "<script>refrain.choose({ profiling: true }).catch(error => document.title = error.message)</script>"
    # Firefox starts a page with the user activation of the click that opened it.
    inherited = "Object.defineProperty(UserActivation.prototype, 'isActive', { value: true });"
    with Device(browser, setup=inherited) as device:
        tags = device.tag("analytics") + device.tag("profiling")
        device.visit(tags + on_load)
        assert device.running() == ["analytics"] and "click" in device.page.title()
        device.setup = ""
        device.visit(tags + on_load)
        assert device.running() == ["analytics"] and "click" in device.page.title()
        device.visit(tags)
        device.running()
        assert "sales" in device.choose({"analytics": False, "sales": False})
        device.expect_running([])
        device.click("refrain.choose(new Map([['profiling', true]]))")
        device.expect_running(["profiling"])


def test_opt_out_reaches_other_devices_and_outlasts_sign_out(browser):
    account = new_account()
    with Device(browser) as laptop, Device(browser) as phone:
        prefer(account, {"marketing.email": "out"})
        for device in laptop, phone:
            device.visit(account=account)
            device.expect_running(BOTH)
        assert laptop.click("refrain.optOut('sale')") is None
        assert reason(account, "sale") == "opted_out"
        phone.expect_running(["analytics"])
        phone.visit()
        phone.expect_running(["analytics"])
        phone.expect_status("partial")
        assert re.fullmatch(r"1~sale-a-\d+", phone.cookies()[COOKIE])


def test_old_device_keeps_newer_opt_in_despite_its_clock(browser):
    def clock(hours):
        return f"{{ const {{ now }} = Date; Date.now = () => now() + {hours} * 3600000; }}"

    for skew in 0, 72, -72:
        account = new_account()
        prefer(account, {"analytics": "in"}, expressed_at=(datetime.now(UTC) - timedelta(hours=2)).isoformat())
        with Device(browser, setup=clock(skew - 1)) as device:
            device.visit("")
            device.running()
            device.click("refrain.optOut()")
            prefer(account, {"sale": "in", "sharing": "in"})
            device.setup = clock(skew)
            device.visit(account=account)
            until(lambda account=account: reason(account, "analytics") == "opted_out", "the upload")
            assert (device.running(), reason(account, "sale")) == (["sale"], "opted_in"), skew


def test_shared_device_keeps_accounts_apart(browser):
    first, second = new_account(), new_account()
    prefer(first, {"profiling": "in"})
    with Device(browser) as device:
        tags = device.tag("sale") + device.tag("profiling")
        device.visit(tags, account=first)
        device.expect_running(["sale", "profiling"])
        device.page.evaluate("window.name = 'no uploads'")
        assert device.click("refrain.optOut(['sale', 'sharing', 'advertising'])") == "offline"
        device.expect_running(["profiling"])
        device.expect_status("unsaved")
        device.visit(tags)
        device.expect_running([])
        device.page.evaluate("window.name = ''")
        device.visit(tags, account=second)
        until(lambda: reason(first, "sale") == "opted_out", "the retry")
        device.expect_running([])
        device.wait("!localStorage.length")
        assert reason(second, "sale") == "default_allow"
        # The first account's opt-out applies in this browser, but the status must not claim more.
        device.expect_status("unsaved")
        device.page.locator("[data-refrain-opt-out]").click()
        device.expect_status("opted-out")
        assert reason(second, "sale") == "opted_out"


def test_sign_out_ends_consents_in_other_tabs(browser):
    account = new_account()
    prefer(account, {"profiling": "in"})
    with Device(browser) as device:
        other = device.new_tab()
        device.visit(device.tag("profiling"), account=account, page=other)
        device.expect_running(["profiling"], other)
        device.sign_out_on_server(other)
        device.visit("")
        device.expect_running([], other)
        device.visit("", account=account, page=other)
        device.wait("refrain.allows('profiling')", other)
        device.visit("")
        device.wait("!refrain.allows('profiling') && refrain.allows('sale')", other)
        device.page.evaluate("link => refrain.setLink(link)", site_link(account))
        device.wait("refrain.allows('profiling')")
        device.page.evaluate("refrain.setLink(null)")
        device.wait("!refrain.allows('profiling') && refrain.allows('sale')")


def test_stale_tab_keeps_the_next_visitors_opt_in(browser):
    account = new_account()
    prefer(account, {"analytics": "out"})
    with Device(browser) as device:
        other = device.new_tab()
        device.visit("", account=account, page=other)
        device.wait("document.cookie.includes('analytics-a-')", other)
        device.visit(device.tag("analytics"))
        assert device.running() == []
        device.choose({"analytics": True})
        reads = other.evaluate("reads")
        prefer(account, {"marketing": "out"})
        device.wait(f"reads > {reads}", other)
        assert "analytics-i-" in device.cookies()[COOKIE]


def test_app_does_not_reload_when_it_signs_in_or_renews_its_link(browser):
    account = new_account()
    with Device(browser) as device:

        def set_link():
            reads = device.page.evaluate("window.isSamePage = true, reads")
            device.page.evaluate("link => refrain.setLink(link)", site_link(account))
            device.wait(f"reads > {reads} || !window.isSamePage")

        device.visit(device.tag("profiling") + device.tag("sale"))
        device.running()
        device.choose({"profiling": True, "sale": False})
        device.wait("window.isDone && window.ran == 'profiling'")
        set_link()
        device.choose({"sale": True}, account)
        device.wait("document.cookie.includes('sale-c-') && ran.includes('sale')")
        set_link()
        device.expect_requests(["profiling", "sale"])
        assert device.page.evaluate("window.isSamePage")


def test_app_reloads_only_when_a_consent_has_ended(browser):
    account = new_account()
    prefer(account, {"profiling": "in"})
    with Device(browser, setup="sessionStorage.loads = 1 + +(sessionStorage.loads ?? 0);") as device:
        tabs = device.page, device.new_tab()
        for tab in tabs:
            body = f"{device.tag('profiling')}<script>refrain.setLink('{site_link(account)}')</script>"
            device.visit(body, page=tab)
            device.expect_running(["profiling"], tab)
        assert [tab.evaluate("sessionStorage.loads") for tab in tabs] == ["1", "1"]
        tabs[1].close()
        device.page.evaluate("link => refrain.setLink(link)", site_link(new_account()))
        device.wait("sessionStorage.loads == 2")


def test_cookie_keeps_an_opt_in_for_a_purpose_without_tags(browser):
    account = new_account()
    with Device(browser) as device:
        device.visit("", account)
        device.running()
        device.click("refrain.optOut()")
        device.choose({"marketing.email": True}, account)
        device.visit("", account)
        until(lambda: "marketing.email-c-" in device.cookies()[COOKIE], "the cookie has the opt-in")


def test_opt_in_goes_through_the_backend_and_loses_to_a_later_opt_out(browser):
    account = new_account()
    with Device(browser) as device:
        device.visit(device.tag("profiling") + device.tag("ai_training"), account=account)
        assert device.running() == []
        assert "onOptIn" in device.click("refrain.choose({ profiling: true })")
        device.choose({"profiling": True}, account)
        device.expect_running(["profiling"])
        body = f"JSON.stringify({{ account: '{account}', purposes, delay: 1 }})"
        device.page.evaluate("document.body.insertAdjacentHTML('beforeend', `<iframe src='${location}'></iframe>`)")
        device.wait("frames[0].isDone")
        # The frame stands for another tab.
        for tab in "window", "frames[0]":
            device.click(
                f"""new Promise(resolve => {{
                    refrain.onOptIn = purposes => {{
                        setTimeout(() => {tab}.refrain.optOut('ai_training'));
                        return fetch('/', {{ method: 'POST', body: {body} }});
                    }};
                    resolve(refrain.choose({{ ai_training: true }}));
                }})"""
            )
            device.expect_running(["profiling"])
            assert reason(account, "ai_training") == "opted_out", tab


def test_slow_opt_in_loses_to_an_opt_out_on_the_next_page(browser):
    account = new_account()
    with Device(browser, setup="{ const { now } = Date; Date.now = () => now() + 3600000; }") as device:
        device.visit(account=account)
        device.running()
        body = f"JSON.stringify({{ account: '{account}', purposes, at, delay: 3 }})"
        send = f"(purposes, at) => void fetch('/', {{ method: 'POST', keepalive: true, body: {body} }})"
        device.click(f"(refrain.onOptIn = {send}, refrain.choose({{ sale: true }}))")
        device.visit(account=account)
        device.click("refrain.optOut('sale')")
        until(lambda: hits[account]["hand-off"], "the backend handles the opt-in")
        assert reason(account, "sale") == "opted_out"


def test_old_tab_follows_the_account_that_signed_in_last(browser):
    first, second = new_account(), new_account()
    prefer(first, {"profiling": "in"})
    with Device(browser) as device:
        device.visit(device.tag("profiling"), first, 'data-reload="false"')
        device.wait("refrain.allows('profiling')")
        device.visit("", second, page=device.new_tab())
        device.wait("!refrain.allows('profiling') && refrain.allows('sale')")
        device.click("refrain.optOut('sale')")
        assert [reason(account, "sale") for account in (first, second)] == ["default_allow", "opted_out"]


def test_accounts_stay_apart_across_subdomains_and_history(browser):
    first, second = new_account(), new_account()
    prefer(first, {"profiling": "in"})
    shared = 'data-domain="shop.localhost"'
    with Device(browser) as device:
        blog = device.new_tab()
        device.visit("", first, shared, blog, host="blog.shop.localhost")
        device.wait("refrain.allows('profiling')", blog)
        cached = {"cache-control": "private, max-age=600"}
        device.visit(device.tag("profiling"), first, shared, headers=cached, host="www.shop.localhost")
        device.expect_running(["profiling"])
        cached_url = device.page.url
        for attributes, purpose in (shared, "sale"), (f'{shared} data-link=""', "sharing"):
            device.visit("", attributes=attributes, host="www.shop.localhost")
            device.click(f"refrain.optOut('{purpose}')")
            device.wait(f"!refrain.allows('profiling') && !refrain.allows('{purpose}')", blog)
        device.visit("", second, shared, host="www.shop.localhost")
        until(lambda: reason(second, "sharing") == "opted_out", "the upload")
        device.page.evaluate("setTimeout(() => history.go(-3))")
        device.wait("document.querySelector('[data-refrain=profiling]')")
        device.expect_running([])
        # Firefox does not tell a page that it came from the cache.
        if browser.browser_type.name == "chromium":
            device.visit("", second, shared, host="www.shop.localhost")
            device.running()
            device.page.goto(cached_url)
            device.expect_running([])
        device.click("refrain.optOut('analytics', 'personalization')")
        for purpose in "sale", "sharing", "analytics", "personalization":
            assert [reason(account, purpose) for account in (first, second)] == ["default_allow", "opted_out"]


def test_cached_pages_record_nothing_for_the_previous_account(browser):
    first, second = new_account(), new_account()
    cached = {"cache-control": "private, max-age=600"}
    with Device(browser, setup="if (sessionStorage.isDown) window.EventSource = class { close() {} };") as device:
        device.visit("", headers=cached)
        home = device.page.url
        device.visit("", first, headers=cached)
        device.running()
        device.page.goto(home)
        assert "refrain_link" not in device.cookies()
        device.visit("", second)
        device.running()
        device.page.evaluate("sessionStorage.isDown = true; history.go(-2)")
        device.wait("window.refrain && !window.isDone")
        device.click("refrain.optOut('sale')")
        device.page.evaluate("delete sessionStorage.isDown")
        device.visit("", second)
        until(lambda: reason(second, "sale") == "opted_out", "the upload")
        assert reason(first, "sale") == "default_allow"


def test_pages_without_a_link_neither_loop_nor_divert_an_opt_out(browser):
    account = new_account()
    prefer(account, {"profiling": "in"})
    with Device(browser) as device:
        device.visit("")
        widget = f'<iframe title="Widget" src="{device.page.url}"></iframe>'
        device.visit(device.tag("profiling") + widget, account)
        device.wait("frames[0].isDone")
        assert "refrain_link" in device.cookies()
        device.expect_running(["profiling"])
        device.visit("", account)
        device.wait("refrain.allows('profiling')")
        device.visit("", page=device.new_tab())
        device.wait("!refrain.allows('profiling')")
        device.click("refrain.optOut('sale')")
        assert reason(account, "sale") == "opted_out"


def test_configuration_errors_are_reported_and_confirm_nothing(browser):
    body = f"""<button id="typo" data-refrain-opt-out="sales">Stop</button>{FORM}
        <img alt="" data-refrain="sale" data-refrain-src="/a" srcset="/b">"""
    call("PUT", "/admin/v1/namespaces/outlet", {})
    link = site_link(new_account(), "outlet")
    with Device(browser, setup="window.warnings = []; console.warn = text => warnings.push(text);") as device:
        device.visit(body, attributes=f'data-link="{link}" data-cookies="_fbp"')
        for text in "JSON: _fbp", "unknown or essential purpose: sales", "loads regardless", "another namespace":
            device.wait(f"warnings.join().includes('{text}')")
        device.page.click("#typo")
        device.wait("document.cookie.includes('sales-') && typo.dataset.state === 'none'")
        expect(device.page.frame_locator("iframe").get_by_label("Email address")).to_be_visible()


def test_tags_run_once_in_order_under_strict_csp(browser):
    policy = "script-src 'nonce-n' 'strict-dynamic'; require-trusted-types-for 'script'"
    with Device(browser) as device:
        slow = device.url("slow") + "&delay=0.3"
        body = f"""<script type="text/plain" data-refrain="sale" nonce="n" src="{slow}"></script>
            <script type="text/plain" data-refrain="sale" nonce="n">ran.push("inline")</script>
            <script type="text/plain" data-refrain="sale" src="{device.url("injected")}"></script>
            {device.tag("sale profiling")}{device.tag("typo")}{device.tag("analytics")}
            <img alt="" data-refrain="sale" data-refrain-src="{device.url("pixel", "/hit")}">
            <img alt="" data-refrain="profiling" data-refrain-src="{device.url("denied", "/hit")}">
            <iframe title="Ad" data-refrain="sale" data-refrain-src="{device.url("frame", "/hit")}"></iframe>"""
        device.visit(body, headers={"content-security-policy": policy})
        assert device.running() == ["slow", "inline", "analytics"]
        until(lambda: device.hits["pixel"] and device.hits["frame"], "the pixel and the frame load")
        assert set(device.hits) == {"slow", "analytics", "pixel", "frame"} and device.hits["pixel"] == 1
        device.visit(device.tag("analytics"), attributes='data-reload="false"')
        device.running()
        device.page.evaluate("html => document.body.insertAdjacentHTML('beforeend', html)", device.tag("sale"))
        device.wait("ran.length === 2")
        device.click("refrain.optOut('sale')")
        device.choose({"sale": True})
        device.expect_running(["analytics", "sale"])


def test_frame_loads_if_it_is_parsed_after_the_defaults_arrive(browser):
    with Device(browser) as device:
        body = f"""<script src="{device.url("blocking")}&delay=1"></script>
            <iframe title="Ad" data-refrain="sale" data-refrain-src="{device.url("frame", "/hit")}"></iframe>"""
        device.visit(body)
        until(lambda: device.hits["frame"], "the frame loads")


def test_regional_defaults_are_strictest_for_unknown_region(browser):
    definition = {"default_deny": False, "essential": False, "regions": [{"region": "EU", "deny": True}]}
    call("PUT", "/admin/v1/purposes/personalization", definition)
    with Device(browser) as device:
        for region, tags in ("US-CA", ["personalization"]), ("de", []), ("", []), ("XX", []):
            for account in None, new_account():
                device.visit(device.tag("personalization"), account, f'data-region="{region}"')
                assert device.running() == tags, region
        device.visit(attributes='data-namespace="unpublished"')
        device.wait("reads")
        device.expect_requests([])


def test_vendor_consent_follows_choices_but_not_tab_switches(browser):
    pixel = """<script>
        window.fbq = (...command) => fbq.callMethod ? fbq.callMethod(command) : fbq.queue.push(command);
        fbq.queue = [];
        fbq('init', '1');
    </script>"""
    with Device(browser) as device:
        device.visit(pixel, new_account(), 'data-reload="false"')
        device.running()
        assert device.page.evaluate("fbq.queue") == [["consent", "grant"], ["init", "1"]]
        device.page.evaluate("void (fbq.callMethod = command => window.last = command)")
        for is_hidden in True, False:
            reads = device.page.evaluate("reads")
            set_hidden(device, is_hidden)
            device.wait(f"reads > {reads} && refrain.allows('sale') === {str(not is_hidden).lower()}")
        assert device.page.evaluate(CONSENT_STATE) == ["default denied", "update granted"]
        device.click("refrain.optOut('sharing')")
        assert device.page.evaluate(CONSENT_STATE)[2:] == ["update denied"]
        assert device.page.evaluate("[last, dataLayer.at(-2)[2].analytics_storage]") == [
            ["consent", "revoke"],
            "granted",
        ]


def test_consent_default_precedes_an_unmarked_google_tag(browser):
    with Device(browser) as device:
        device.visit("<script>(window.dataLayer ??= []).push(['config', 'G-1'])</script>", new_account())
        device.running()
        assert (
            device.page.evaluate("dataLayer.map(entry => entry.event ?? entry[1]).join()")
            == "default,G-1,update,refrain_consent"
        )


def test_corrupt_cookie_denies_until_the_visitor_opts_in(browser):
    for value in "", "2", "1~sale-b-1~analyt", "%7B%7D", "1~analytics-i-1-0~":
        with Device(browser) as device:
            device.context.add_cookies([{"name": COOKIE, "value": value, "url": SITE}])
            account = new_account()
            for visitor in None, account:
                device.visit(account=visitor)
                assert device.running() == [] and not device.hits, value
            assert reason(account, "analytics") == "default_allow"
            device.visit()
            device.running()
            device.choose({"analytics": True})
            device.wait("window.ran == 'analytics'")


def test_blocked_storage_denies_unless_the_account_allows(browser):
    for setup in NO_COOKIES, NO_STORAGE:
        with Device(browser, setup=setup) as device:
            device.visit()
            assert device.running() == [] and not device.hits
            device.visit(account=new_account())
            assert device.running() == BOTH
            device.click("refrain.optOut('sale')")
            device.expect_running(["analytics"])


def test_nothing_runs_without_script_or_valid_link(browser):
    with Device(browser) as device:
        device.visit(script="/missing.js")
        device.expect_requests([])
        device.visit(device.tag("sale") + "<script>refrain.setLink(undefined)</script>", attributes='data-link=""')
        device.expect_requests([])
        assert "invalid" in device.click("refrain.optOut('sale')")
        device.expect_requests([])
        device.visit(**COPY)
        assert device.running() == ["analytics"]
        account = new_account()
        device.visit(account=account)
        until(lambda: reason(account, "sale") == "opted_out", "the upload")


def test_nothing_runs_with_the_node_down(browser):
    link = site_link(new_account())
    os.kill(PID, signal.SIGKILL)
    for gpc, attributes, status in (False, "", "none"), (True, "", "signal"), (True, f'data-link="{link}"', "unsaved"):
        with Device(browser, gpc=gpc) as device:
            device.visit(script="/refrain.js", attributes=f"{COPY['attributes']} {attributes}")
            device.wait("reads")
            device.expect_status(status)
            time.sleep(0.3)
            assert not device.hits
            device.page.locator("[data-refrain-opt-out]").click()
            device.wait("/sale-[ab]-/.test(document.cookie)")


run_tests(globals())
