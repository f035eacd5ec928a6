"""Browser tests of `refrain.js` on sites with a checkout, a tag manager or a library that swaps pages.

TEST_ONLY selects tests by name. To run htmx and Turbo, name their files in TEST_HTMX and TEST_TURBO.
"""

import os
import signal
from itertools import product
from pathlib import Path

from browser import PID, URL
from playwright.sync_api import Browser
from website import GPC, SITE, Device, new_account, pages, prefer, reason, run_tests, site_link, until

HTML, JS = {"content-type": "text/html"}, {"content-type": "text/javascript"}
CONTROL = "[data-refrain-opt-out]"
LOADS = "sessionStorage.loads = 1 + +(sessionStorage.loads ?? 0);"
# Like Google's, this manager treats a type that was never set as granted.
MANAGER = """{
    const state = {}, layer = window.dataLayer ??= [];
    const read = item => {
        if (item[0] === "consent") Object.assign(state, item[2]);
        if (item.event && state.ad_storage !== "denied") window.hasFired = true;
    };
    layer.forEach(read);
    layer.push = item => { [].push.call(layer, item); read(item); };
    layer.push({ event: "start" });
}"""


def publish(device, name, body, link=None, head="", attributes=""):
    """Serves a page that has its own copy of the script, and returns its path."""
    attributes += "" if link is None else f' data-link="{link}"'
    html = f"""<!doctype html><head><script src="/refrain.js" data-endpoint="{URL}" {attributes}></script>{head}</head>
        <body hx-boost="true" hx-boost:inherited="true">
        <h1>{name}</h1><button data-refrain-opt-out></button><p data-refrain-status></p>{body}"""
    path = f"/{device.name}/{name}"
    pages[path] = HTML, html.encode()
    return path


def test_reload_never_repeats_a_post(browser):
    push = "<script>history.pushState(1, '', '#step')</script>"
    for suffix, script, target, host in (
        ("", "", "_self", "localhost"),
        ("#done", "", "_self", "127.0.0.1"),
        ("#", "", "frame", "127.0.0.1"),
        ("", push, "_self", "127.0.0.1"),
    ):
        with Device(browser) as device:
            action = SITE + device.url("order", publish(device, "order", device.tag("sale") + script)) + suffix
            form = f'<form method="post" action="{action}" target="{target}"><button id="buy">Buy</button></form>'
            device.visit(form + '<iframe name="frame"></iframe>', host=host)
            device.page.click("#buy")
            page = device.page.frame("frame") if target == "frame" else device.page
            device.wait("window.ran", page)
            url = page.url
            page.click(CONTROL)
            device.wait("!window.ran && document.querySelector('[data-state=opted-out]')", page)
            assert (device.hits["posts"], page.url) == (1, url)


def test_page_that_refuses_get_stays_pending(browser):
    with Device(browser) as device:
        action = device.url("order", publish(device, "post-only", device.tag("sale")))
        device.visit(f'<form method="post" action="{action}"><button id="buy">Buy</button></form>')
        device.page.click("#buy")
        device.wait("window.ran")
        with device.page.expect_console_message(lambda message: "cannot reload" in message.text):
            device.page.click(CONTROL)
        device.expect_status("pending")
        assert device.hits["posts"] == 1


def test_refused_reload_resumes_after_navigation_or_sign_out(browser):
    leave = "history.pushState(1, '', 'next')"
    for status, action in (405, leave), (500, leave), (403, "refrain.setLink(null)"):
        with Device(browser) as device:
            publish(device, "next", "")
            url = SITE + publish(device, "order", device.tag("sale"), site_link(new_account()))
            device.page.goto(url + "?form")
            device.page.evaluate("history.pushState(1, '', 'order')")
            device.wait("window.ran")
            device.page.route(url, lambda route, _, status=status: route.fulfill(status=status, body="error"))
            with device.page.expect_console_message(lambda message: "cannot reload" in message.text):
                device.page.click(CONTROL)
            device.page.evaluate(action)
            device.wait("!window.ran")


def test_regional_default_hides_no_opt_out(browser):
    denied, granted = {"ad_storage": "denied"}, {"ad_storage": "granted"}
    for defaults in [{**denied, "region": ["DE"]}], [{**granted, "region": ["US"]}, denied]:
        with Device(browser) as device:
            head = f"<script>dataLayer = {[['consent', 'default', types] for types in defaults]}</script>"
            device.page.goto(SITE + publish(device, "home", "", site_link(new_account()), head))
            device.page.click(CONTROL)
            device.wait("dataLayer.some(item => item[1] === 'update' && item[2].ad_storage === 'denied')")


def test_tag_that_starts_during_the_event_gets_it_once(browser):
    body = """<script type="text/plain" data-refrain="sale">
        window.calls = 0;
        addEventListener("DOMContentLoaded", () => calls++);
        document.addEventListener("DOMContentLoaded", () => window.isDelivered = true);
        </script><script src="/held.js"></script>"""
    with Device(browser) as device:
        held = []
        device.page.route("**/held.js", lambda route: held.append(route))
        device.page.goto(SITE + publish(device, "home", body), wait_until="commit")
        until(lambda: device.page.evaluate("refrain.allows('sale')") and held, "the parser waits")
        held[0].fulfill(body="")
        device.wait("window.isDelivered")
        assert device.page.evaluate("calls") == 1


def test_control_with_own_purposes_has_a_neutral_label(browser):
    with Device(browser) as device:
        device.visit('<button id="own" data-refrain-opt-out="analytics"></button>')
        assert device.page.inner_text("#own") == "Opt out"


def test_failed_partial_opt_out_is_unsaved(browser):
    with Device(browser, setup="window.name = 'no uploads'") as device:
        device.visit(account=new_account(), attributes='data-reload="false"')
        device.running()
        result = device.choose({"sale": False})
        assert result == "offline", result
        device.expect_status("unsaved")


def test_injected_copy_is_not_a_sign_out(browser):
    with Device(browser) as device:
        device.page.goto(SITE + publish(device, "home", "", site_link(new_account())))
        device.page.add_script_tag(url="/refrain.js")
        assert "refrain_link" in device.cookies()


def test_invisible_tags_load_when_allowed_again(browser):
    with Device(browser) as device:
        device.visit(f'<div id="tags" hidden>{all_kinds_of_tags(device)}</div>', attributes='data-reload="false"')
        until(lambda: len(device.hits) == 4, "all tags load")
        device.choose({"sale": False})
        device.choose({"sale": True})
        until(lambda: device.hits["frame"] == 2, "the frame loads again")
        device.choose({"sale": False})
        device.page.evaluate("tags.innerHTML = tags.innerHTML.replaceAll('tag=pixel', 'tag=copy')")
        device.choose({"sale": True})
        until(lambda: device.hits["copy"] == 1 and device.hits["frame"] == 3, "the copies load")


def test_reload_keeps_typed_text(browser):
    with Device(browser) as device:
        device.visit(device.tag("sale") + '<form method="POST"><input id="street"></form>')
        device.running()
        device.page.type("#street", "Main")
        device.page.click(CONTROL)
        device.expect_requests(["sale"])
        assert device.page.input_value("#street") == "Main"
        device.page.evaluate("street.remove(); history.pushState(1, '', '?next')")
        device.expect_status("opted-out")


def test_waiting_page_is_not_a_sign_out(browser):
    with Device(browser) as device:
        device.visit("", new_account())
        device.visit("", attributes='data-link=""')
        assert "refrain_link" in device.cookies() and not device.page.evaluate("refrain.allows('sale')")
        device.page.evaluate("refrain.setLink(null)")
        assert "refrain_link" not in device.cookies()


def test_late_tags_get_load_events_once(browser):
    def listen(name):
        return f"""{{
            document.addEventListener("DOMContentLoaded", event => calls.push("{name} " + event.type));
            addEventListener("load", {{ handleEvent: event => calls.push("{name} " + event.type) }});
            const old = window.onload, removed = () => calls.push("removed");
            window.onload = () => {{ old?.(); calls.push("{name} onload"); }};
            addEventListener("load", removed);
            removeEventListener("load", removed);
        }}"""

    names = "site", "inline", "external", "async", "module", "imported", "child"
    for name in names:
        pages[f"/{name}.js"] = JS, listen(name).encode()
    child = "document.head.append(Object.assign(document.createElement('script'), { src: '/child.js' }))"
    tags = [f">{listen('inline')}", 'src="/external.js">', 'async src="/async.js">', f">{child}"]
    tags += ['data-type="module" src="/module.js">', 'data-type="module">import "/imported.js"']
    body = "".join(f'<script type="text/plain" data-refrain="profiling" nonce="n" {tag}</script>' for tag in tags)
    expected = sorted(f"{name} {event}" for name in names for event in ("DOMContentLoaded", "load", "onload"))
    with Device(browser, setup="window.calls = [];" + listen("site")) as device:
        device.visit(body)
        device.choose({"profiling": True})
        device.page.add_script_tag(url="/site.js")
        device.wait(f"calls.length >= {len(expected)}")
        # Tags start in document order, and listeners run in the order of their registration. The last tag's event
        # therefore follows any duplicate, whether from another delivery or from a copy of the tags.
        last = "addEventListener('load', () => window.isDelivered = true)"
        last_tag = f'<script type="text/plain" data-refrain="profiling" nonce="n">{last}</script>'
        device.page.evaluate("html => document.body.insertAdjacentHTML('beforeend', html)", body + last_tag)
        device.wait("window.isDelivered")
        assert sorted(device.page.evaluate("calls")) == expected


def test_opt_outs_and_gpc_reach_an_unmarked_manager(browser):
    for is_signed_in, gpc in (False, False), (False, True), (True, False), (True, True):
        with Device(browser) as device:
            device.context.add_init_script(LOADS + (GPC if gpc else ""))
            link = site_link(new_account()) if is_signed_in else None
            device.page.goto(SITE + publish(device, "home", "", link, f"<script>{MANAGER}</script>"))
            if not gpc:
                device.wait("window.hasFired && refrain.allows('sale')")
                device.page.click(CONTROL)
            device.expect_status("signal" if gpc else "opted-out")
            assert device.page.evaluate("[!window.hasFired, +sessionStorage.loads]") == [True, 1 if gpc else 2]


def consent(command: str, value: str, **fields: object) -> str:
    """Returns a banner's Consent Mode command for `ad_storage`."""
    return f"dataLayer.push({['consent', command, {'ad_storage': value, **fields}]});"


def open_signed_in(device: Device, script: str, attributes: str = "") -> None:
    """Opens a page without marked tags, and waits until `sale` is allowed."""
    link = site_link(new_account())
    device.page.goto(SITE + publish(device, "home", "", link, f"<script>{script}</script>", attributes))
    device.wait("refrain.allows('sale')")


def test_manager_waits_for_the_account(browser: Browser) -> None:
    for choice, banner in product(["out", "in"], ["", consent("default", "granted"), consent("update", "granted")]):
        with Device(browser) as device:
            account = new_account()
            prefer(account, {"sale": choice})
            device.context.add_init_script(LOADS)
            head = f"<script>{banner}</script><script>{MANAGER}</script>"
            device.page.goto(SITE + publish(device, "home", "", site_link(account), head))
            device.wait("refrain.allows('analytics')")
            assert device.page.evaluate("[!!window.hasFired, +sessionStorage.loads]") == [choice == "in", 1]
            assert device.page.evaluate("dataLayer.filter(item => item.event === 'refrain_consent').length") == 1


def test_banner_denial_is_never_granted(browser: Browser) -> None:
    for command, attributes in ("default", ""), ("update", ""), ("update", "data-consent-mode"):
        with Device(browser) as device:
            open_signed_in(device, consent(command, "denied") + MANAGER, attributes)
            assert device.page.evaluate("dataLayer.some(item => item[2]?.analytics_storage === 'granted')")
            # Google's manager drops old commands.
            device.page.evaluate("dataLayer.length = 0; document.dispatchEvent(new Event('visibilitychange'))")
            device.wait("refrain.allows('sale')")
            assert device.page.evaluate("!window.hasFired")
            device.page.evaluate(consent("update", "granted"))
            device.wait("window.hasFired")


def test_banner_denial_applies_to_anonymous_visitors(browser: Browser) -> None:
    with Device(browser) as device:
        device.visit(f"<script>{consent('default', 'denied')}{MANAGER}</script>")
        device.running()
        assert device.page.evaluate("!window.hasFired")


def test_late_banner_ends_the_grant(browser: Browser) -> None:
    with Device(browser) as device:
        open_signed_in(device, "")
        device.page.evaluate(consent("default", "denied"))
        device.wait("dataLayer.some(item => item[1] === 'update' && item[2].ad_storage === 'denied')")
        device.page.add_script_tag(content=MANAGER)
        assert device.page.evaluate("!window.hasFired")


def test_regional_default_applies_only_in_its_region(browser: Browser) -> None:
    commands = """dataLayer.filter(item => item[2]?.ad_storage)
        .map(item => `${item[1]} ${item[2].ad_storage} ${item[2].region ?? "*"}`)"""
    with Device(browser) as device:
        head = f"<script>{consent('default', 'denied', region=['DE'])}</script>"
        device.page.goto(SITE + publish(device, "home", "", "", head))
        device.page.evaluate("link => refrain.setLink(link)", site_link(new_account()))
        device.wait("refrain.allows('sale')")
        assert device.page.evaluate(commands) == ["default denied *", "default denied DE", "default granted *"]


def test_page_default_is_overridden_if_refrain_owns_the_state(browser: Browser) -> None:
    connect = "refrain.connectBanner({ categories: {}, ready: () => true, read: () => false, watch() {} });"
    for script, attributes in ("", "data-consent-mode"), (connect, ""):
        with Device(browser) as device:
            open_signed_in(device, script + consent("default", "denied") + MANAGER, attributes)
            device.wait("window.hasFired")


def test_pixel_is_granted_unless_a_banner_has_revoked_it(browser: Browser) -> None:
    pixel = """window.fbq = (...command) => fbq.callMethod ? fbq.callMethod(command) : fbq.queue.push(command);
        fbq.queue = [];"""
    for banner, expected in ("", [["consent", "grant"]]), ("fbq('consent', 'revoke');", []):
        with Device(browser) as device:
            device.page.goto(SITE + publish(device, "home", "", "", f"<script>{pixel}{banner}</script>"))
            assert device.page.evaluate("fbq.queue[0]") == ["consent", "revoke"]
            device.page.evaluate("fbq.queue = []; fbq.callMethod = command => calls.push(command); calls = []")
            device.page.evaluate("link => refrain.setLink(link)", site_link(new_account()))
            device.wait("refrain.allows('sale')")
            assert device.page.evaluate("calls") == expected


def test_grant_counts_only_if_a_manager_has_read_it(browser):
    for body, status in ("", "opted-out"), (f"<script>{MANAGER}</script>", "pending"):
        with Device(browser) as device:
            device.visit(body, attributes='data-reload="false"')
            device.running()
            device.page.click(CONTROL)
            device.expect_status(status)
            if not body:
                device.page.add_script_tag(content=MANAGER)
                assert device.page.evaluate("!window.hasFired")


def all_kinds_of_tags(device):
    return f"""{device.tag("sale")}<script type="text/plain" data-refrain="sale" nonce="n">
        document.body.append(Object.assign(document.createElement("script"), {{ src: "{device.url("child")}" }}))
        </script><img data-refrain="sale" data-refrain-src="{device.url("pixel", "/hit")}" style="display: none">
        <iframe data-refrain="sale" data-refrain-src="{device.url("frame", "/hit")}" width="0" height="0"></iframe>"""


def test_snapshot_loads_nothing_after_an_opt_out(browser):
    restore = "html => document.body.replaceChildren(document.createRange().createContextualFragment(html))"
    with Device(browser) as device:
        device.visit(all_kinds_of_tags(device))
        until(lambda: len(device.hits) == 4, "all tags load")
        snapshot = device.page.inner_html("body")
        device.page.evaluate(restore, snapshot + device.tag("sharing"))
        device.wait("ran == 'sale,child,sharing'")
        device.page.click(CONTROL)
        device.expect_running([])
        device.page.evaluate(restore, snapshot + device.tag("analytics"))
        until(lambda: device.hits["analytics"] > 3, "the allowed tag runs")
        assert set(device.hits) == {"analytics"}, device.hits


def libraries():
    for name in "TEST_HTMX", "TEST_TURBO":
        if name in os.environ:
            pages["/library.js"] = JS, Path(os.environ[name]).read_bytes()
            yield f'<script src="/library.js" type="{"module" if name == "TEST_TURBO" else ""}"></script>'
        else:
            print(f"skipped: {name} is not set")


def swap(device, name, is_back=False):
    device.page.evaluate("history.back()" if is_back else f"document.querySelector('[href={name}]').click()")
    device.wait(f"document.querySelector('h1').textContent === '{name}' && !document.querySelector('[aria-busy]')")


def test_libraries_run_no_tag_again(browser):
    for library in libraries():
        with Device(browser) as device:
            for name in "b", "a":
                body = all_kinds_of_tags(device) + '<a href="b">b</a>'
                path = publish(device, name, body, head=library + device.tag("analytics"))
            device.page.goto(SITE + path)
            device.wait("window.ran?.length === 3 && ran.push('same page')")
            for name in "b", "a", "b":
                swap(device, name, is_back=name == "a")
            assert device.page.evaluate("ran") == ["analytics", "sale", "child", "same page"]
            device.page.click(CONTROL)
            device.expect_status("opted-out")
            device.expect_requests(["analytics"])
            swap(device, "a", is_back=True)
            device.expect_status("opted-out")
            count = device.hits["analytics"]
            until(lambda count=count: device.hits["analytics"] > count + 3, "the allowed tag runs")
            assert set(device.hits) == {"analytics"}, device.hits


def test_libraries_hide_no_change_of_account(browser):
    for library in libraries():
        first, second = new_account(), new_account()
        links = {"first": site_link(first), "second": site_link(second), "home": None}
        with Device(browser) as device:
            for name, link in links.items():
                path = publish(device, name, "".join(f'<a href="{to}">{to}</a>' for to in links), link, library)
            device.page.goto(SITE + path)
            device.page.evaluate("window.isSamePage = true")
            for name in "first", "home", "first", "second":
                swap(device, name)
                assert device.cookies().get("refrain_link", "").split("~")[0] == (links[name] or "").split("/")[-1]
            publish(device, "first", "", links["second"], library)
            swap(device, "first", is_back=True)
            device.page.evaluate("refrain.optOut('sale')")
            assert [reason(account, "sale") for account in (first, second)] == ["default_allow", "opted_out"]
            assert device.page.evaluate("window.isSamePage")


def test_page_works_with_a_frozen_node(browser):
    os.kill(PID, signal.SIGSTOP)
    try:
        with Device(browser) as device:
            body = device.tag("sale") + "<script>refrain.onOptIn = () => {}</script>"
            device.page.goto(SITE + publish(device, "home", body))
            device.page.click(CONTROL)
            device.expect_status("opted-out")
            assert not device.hits
    finally:
        os.kill(PID, signal.SIGCONT)


run_tests(globals())
