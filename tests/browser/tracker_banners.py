"""Tests `refrain.connectBanner` with a stand-in banner.

To run the guide's recipes too, set TEST_COOKIECONSENT to the path of `cookieconsent.umd.js` and TEST_KLARO to the path
of `klaro.js`.
"""

import json
import os
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from website import Device, launch, new_account, pages, prefer, reason, until

GUIDE = Path(__file__).parents[2] / "docs/guides/website.md"
CATEGORIES = {"analytics": "analytics", "ads": "sale sharing advertising.targeted"}
BOTH = ["ads", "analytics"]
# Each driver defines `load`, `answer`, `reset` and `switches`, which returns false if there is no answer.
STAND_IN = """
    let saved;
    const store = (accepted) => { localStorage.banner = JSON.stringify(saved = accepted); };
    const load = async () => { saved = !localStorage.revision && JSON.parse(localStorage.banner ?? "false"); };
    const answer = (accepted) => { store(accepted); dispatchEvent(new Event("answer")); };
    const reset = () => store(false), switches = () => saved && [...saved];
"""
COOKIECONSENT = """
    const run = () => CookieConsent.run({
        autoShow: false, hideFromBots: false, revision: +(localStorage.revision ?? 1),
        categories: { analytics: {}, ads: { enabled: !!localStorage.preselect } },
        language: { default: "en", translations: { en: {
            consentModal: {}, preferencesModal: { acceptNecessaryBtn: "Reject all", sections: [] },
        } } },
    });
    const load = () => include("/CookieConsent.js").then(() => refrain.choose({})).then(run);
    const answer = (accepted) => CookieConsent.acceptCategory(accepted);
    const reset = () => { CookieConsent.reset(true); return run(); };
    const switches = () => CookieConsent.validConsent() && ["ads", "analytics"].filter(CookieConsent.acceptedCategory);
"""
KLARO = """
    const names = ["ads", "analytics"];
    window.klaroConfig = { services: names.map((name) => ({ name, purposes: [name] })) };
    klaroConfig.default = !!localStorage.preselect;
    if (localStorage.revision) klaroConfig.services.push({ name: "chat", purposes: ["chat"] });
    const load = () => include("/klaro.js"), reset = () => klaro.getManager().resetConsents();
    const answer = (accepted) => {
        for (const name of names) klaro.getManager().updateConsent(name, accepted.includes(name));
        klaro.getManager().saveAndApplyConsents("save");
    };
    const switches = () => klaro.getManager().confirmed && names.filter((name) => klaro.getManager().consents[name]);
"""


@dataclass
class Banner:
    name: str
    driver: str
    recipe: str

    def markup(self, account=None, is_connected=True, is_late=False):
        return f"""<script>{self.driver}
            const include = (src) => new Promise((onload) =>
                document.head.append(Object.assign(document.createElement("script"), {{ src, onload }})));
            refrain.onOptIn = (purposes, at) =>
                fetch("/", {{ method: "POST", body: JSON.stringify({{ account: "{account}", purposes, at }}) }});
            {self.recipe if is_connected else ""}
            {"" if is_late else "load().then(() => window.hasBanner = true)"}</script>"""


def stand_in(categories):
    recipe = f"""refrain.connectBanner({{
        categories: {json.dumps(categories)}, ready: () => saved !== undefined, read: switches, write: answer,
        readOutdated: () => JSON.parse(localStorage.banner ?? "false"), isPreselected: () => localStorage.preselect,
        watch: (save) => addEventListener("answer", save),
    }});"""
    return Banner("stand-in", STAND_IN, recipe)


def available_banners():
    yield stand_in(CATEGORIES)
    for name, driver in ("CookieConsent", COOKIECONSENT), ("klaro", KLARO):
        if path := os.environ.get(f"TEST_{name.upper()}"):
            pages[f"/{name}.js"] = {"content-type": "text/javascript; charset=utf-8"}, Path(path).read_bytes()
            blocks = re.findall(r"```js\n(.*?)```", GUIDE.read_text().split("## Connect a cookie banner")[1], re.S)
            yield Banner(name, driver, next(block for block in blocks if name in block))
        else:
            print(f"skipped {name}: TEST_{name.upper()} is not set")


class Visitor(Device):
    def __init__(self, browser, banner):
        super().__init__(browser)
        self.banner = banner

    def open(self, account=None, is_connected=True, attributes="", **options):
        markup = self.banner.markup(account, is_connected)
        self.visit(markup, account, f'data-reload="false" {attributes}', **options)
        self.wait("window.hasBanner && window.isDone", options.get("page"))

    def answer(self, accepted):
        assert self.click(f"answer({accepted})") is None

    def answer_before_adoption(self, accepted):
        self.open(is_connected=False)
        self.answer(accepted)

    def expect(self, switches, allowed, page=None):
        self.wait(f"switches().sort().join() === '{','.join(switches)}'", page)
        self.wait(f"['analytics', 'sale', 'sharing'].filter(refrain.allows).join(' ') === '{allowed}'", page)

    def choices(self):
        return self.cookies().get("refrain_choices", "")


def late_banner_imports_only_refusals_before_tags_start(visitor):
    visitor.answer_before_adoption(["analytics"])
    visitor.visit(visitor.banner.markup(is_late=True) + visitor.tag("sale") + visitor.tag("analytics"))
    visitor.wait("window.reads")
    assert not visitor.page.evaluate("refrain.allows('sale')")
    visitor.page.evaluate("load()")
    assert visitor.running() == ["analytics"]
    assert re.fullmatch(r"1(~[a-z.]+-b-\d+){3}", visitor.choices()), visitor.choices()


def import_keeps_newer_consent_and_reaches_only_first_account(visitor):
    first, second = new_account(), new_account()
    visitor.answer_before_adoption([])
    prefer(first, {"analytics": "in"}, expressed_at=datetime.now(UTC).isoformat())
    visitor.open(first)
    visitor.wait("!/-b-/.test(document.cookie)")
    visitor.expect(["analytics"], "analytics")
    assert (reason(first, "analytics"), reason(first, "sale")) == ("opted_in", "opted_out")
    for account in None, second:
        visitor.open(account)
        visitor.expect([], "")
        assert "-b-" not in visitor.choices()
    assert reason(second, "sale") == "default_allow"


def import_keeps_newer_anonymous_consent(visitor):
    visitor.answer_before_adoption([])
    visitor.choose({"analytics": True})
    visitor.open()
    visitor.expect(["analytics"], "analytics")


def only_dated_refusal_revokes_older_consent(visitor):
    account = new_account()
    prefer(account, {"analytics": "in"})
    visitor.answer_before_adoption(["ads"])
    visitor.open(account)
    visitor.wait("!/-b-/.test(document.cookie)")
    assert reason(account, "analytics") == ("opted_out" if "savedAt" in visitor.banner.recipe else "opted_in")


def switches_follow_other_device_and_only_changes_count(visitor):
    account = new_account()
    visitor.open(account)
    visitor.answer(["ads"])
    until(lambda: reason(account, "sale") == "opted_in", "the first answer is recorded")
    prefer(account, {"sale": "out"})
    visitor.expect([], "sharing")
    visitor.open(account)
    visitor.answer(["analytics"])
    visitor.expect(["analytics"], "analytics sharing")
    visitor.answer([])
    visitor.expect([], "")


def switches_follow_other_tab(visitor):
    visitor.open()
    visitor.answer(BOTH)
    other = visitor.new_tab()
    visitor.open(page=other)
    visitor.page.click("[data-refrain-opt-out]")
    visitor.expect(["analytics"], "analytics", other)
    visitor.answer(["ads"])
    visitor.expect(["ads"], "sale sharing", other)


def each_subdomain_imports_its_own_refusals(visitor):
    www, blog = (
        {"host": f"{name}.shop.localhost", "attributes": 'data-domain="shop.localhost"'} for name in ("www", "blog")
    )
    for site, accepted in (www, ["ads"]), (blog, ["analytics"]):
        visitor.open(is_connected=False, **site)
        visitor.answer(accepted)
    visitor.open(**www)
    visitor.expect(["ads"], "sale sharing")
    visitor.open(**blog)
    visitor.expect([], "")
    visitor.answer(["analytics"])
    visitor.open(**www)
    visitor.expect(["analytics"], "analytics")


def signal_answers_no_banner_and_survives_accept_all(visitor):
    visitor.gpc = True
    visitor.open()
    assert visitor.page.evaluate("switches()") is False
    visitor.answer(BOTH)
    visitor.expect(["analytics"], "analytics")
    visitor.open()
    assert "-b-" not in visitor.choices()


def outage_moves_no_switch(visitor):
    visitor.answer_before_adoption(BOTH)
    visitor.visit(visitor.banner.markup(), attributes='data-endpoint="/down"')
    visitor.wait("window.hasBanner && window.reads")
    visitor.choose({})
    visitor.expect(BOTH, "")
    assert not visitor.choices()


def failed_opt_in_turns_switch_back(visitor):
    visitor.open(new_account())
    visitor.answer(["analytics"])
    visitor.page.evaluate("void (refrain.onOptIn = () => new Response('', { status: 500 }))")
    visitor.answer(BOTH)
    visitor.expect(["analytics"], "analytics")


def reset_banner_asks_again(visitor):
    visitor.answer_before_adoption(BOTH)
    visitor.open()
    visitor.page.evaluate("reset()")
    visitor.choose({"sale": False})
    assert visitor.page.evaluate("switches()") is False
    visitor.answer(BOTH)
    visitor.expect(BOTH, "analytics sale sharing")
    assert "analytics-i-" in visitor.choices()


def reject_all_counts_if_every_switch_is_off(visitor):
    visitor.open()
    visitor.answer(["ads"])
    visitor.choose({"sale": False})
    visitor.expect([], "sharing")
    if visitor.banner.name == "CookieConsent":
        visitor.page.evaluate("CookieConsent.showPreferences()")
        visitor.page.click("text=Reject all")
    else:
        visitor.answer([])
    visitor.expect([], "")


def preselected_switch_revokes_no_opt_out(visitor):
    visitor.setup = "localStorage.preselect = 1"
    visitor.open()
    visitor.page.click("[data-refrain-opt-out]")
    visitor.answer(["ads"])
    visitor.expect([], "")
    visitor.answer(["ads"])
    visitor.expect(["ads"], "sale sharing")


def preselected_switch_on_new_device_revokes_no_opt_out(visitor):
    account = new_account()
    prefer(account, {"sale": "out"})
    visitor.setup = "localStorage.preselect = 1"
    visitor.open(account)
    visitor.wait("refrain.allows('analytics')")
    visitor.answer(["ads"])
    until(lambda: reason(account, "sharing") == "opted_in", "the answer is recorded")
    assert reason(account, "sale") == "opted_out"


def refusal_of_earlier_revision_is_imported(visitor):
    visitor.answer_before_adoption(["analytics"])
    visitor.setup = "localStorage.revision = 2"
    visitor.open()
    visitor.wait("!switches() && refrain.allows('analytics') && !refrain.allows('sale')")


SCENARIOS = [
    late_banner_imports_only_refusals_before_tags_start,
    import_keeps_newer_consent_and_reaches_only_first_account,
    import_keeps_newer_anonymous_consent,
    only_dated_refusal_revokes_older_consent,
    switches_follow_other_device_and_only_changes_count,
    switches_follow_other_tab,
    each_subdomain_imports_its_own_refusals,
    signal_answers_no_banner_and_survives_accept_all,
    outage_moves_no_switch,
    failed_opt_in_turns_switch_back,
    reset_banner_asks_again,
    preselected_switch_revokes_no_opt_out,
    preselected_switch_on_new_device_revokes_no_opt_out,
    refusal_of_earlier_revision_is_imported,
    reject_all_counts_if_every_switch_is_off,
]

if __name__ == "__main__":
    with launch() as instance:
        for library in available_banners():
            for scenario in SCENARIOS:
                print(library.name, scenario.__name__, flush=True)
                with Visitor(instance, library) as person:
                    scenario(person)
