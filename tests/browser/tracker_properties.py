"""Compares `refrain.js` with a node on shared vectors, and with a model on random sequences of actions.

TEST_SEQUENCES sets the number of sequences.
"""

import json
import os
import random
from datetime import UTC, datetime
from pathlib import Path

from browser import call
from tracker_banners import stand_in
from website import Device, launch, new_account, prefer, reason, site_link, until

VECTORS = json.loads(Path(__file__).with_name("choices.json").read_text())
PURPOSES = ["sale", "analytics", "profiling"]
SIGNALED, DEFAULT_DENY = "sale", "profiling"
BANNER = stand_in({purpose: purpose for purpose in PURPOSES})
ACTIONS = ["signal", "remote choice", "sign-in", "sign-out", "reload", "cached page", "form post"]
ACTIONS += ["choice", "banner"] * 2


class Model:
    """The choices that the people at one device have made, as (step, is_opt_in) by purpose."""

    def __init__(self):
        self.accounts = {new_account(): {} for _ in range(2)}
        self.account, self.signal_since, self.step = None, None, 0
        # The anonymous choices, and the opt-outs of accounts that were signed in.
        self.device = {}
        # The step of the latest anonymous opt-out, which the device may record for an account.
        self.anonymous_opt_outs = {}
        # The step at which each account first sent the signal.
        self.first_signal = {}
        self.has_answered = False

    def choose(self, account, purpose, is_opt_in):
        (self.accounts[account] if account else self.device)[purpose] = self.step, is_opt_in
        if not account and not is_opt_in:
            self.anonymous_opt_outs[purpose] = self.step

    def observe(self):
        if self.account:
            for purpose, choice in self.accounts[self.account].items():
                if not choice[1]:
                    self.device[purpose] = max(choice, self.device.get(purpose, choice))
            if self.signal_since and self.account not in self.first_signal:
                self.first_signal[self.account] = self.step
                self.choose(self.account, SIGNALED, False)
                self.observe()

    def must_deny(self, purpose):
        own = self.accounts[self.account].get(purpose) if self.account else None
        device = self.device.get(purpose)
        if self.account and device and device[1]:
            # An anonymous consent does not apply to an account.
            device = None
        latest = max(filter(None, (own, device)), default=None)
        return not latest[1] if latest else purpose == DEFAULT_DENY

    def must_allow(self, purpose):
        """Returns whether the visitor's latest choice is a consent that nothing contradicts."""
        choice = (self.accounts[self.account] if self.account else self.device).get(purpose)
        return choice == (self.step, True)


def visit(model, device, tags):
    device.visit(BANNER.markup(model.account) + tags, model.account)


def toggle_switch(model, device, purpose):
    """Saves the banner with one switch changed. An unanswered banner shows every switch on."""
    shown = device.page.evaluate("switches()") if model.has_answered else PURPOSES
    accepted = sorted(set(shown) ^ {purpose})
    device.click(f"answer({accepted})")
    for name in [purpose] if model.has_answered else PURPOSES:
        if name in accepted and device.gpc and name == SIGNALED:
            continue
        model.choose(model.account, name, name in accepted)
        if model.account:
            state = "opted_in" if name in accepted else "opted_out"
            until(lambda name=name, state=state: reason(model.account, name) == state, f"{name} is {state}")
    model.has_answered = True
    return f"banner from {shown} to {accepted}"


def open_cached_page(model, device):
    """Opens a tab that gets its link later. The first tab must keep its document and its decisions."""
    state = f"[performance.timeOrigin, {PURPOSES}.map(refrain.allows)]"
    before, link = device.page.evaluate(state), device.cookies().get("refrain_link")
    with device.new_tab() as tab:
        device.visit("", attributes='data-link=""', page=tab)
        assert device.cookies().get("refrain_link") == link, "the cached page signed the visitor out"
        tab.evaluate("link => refrain.setLink(link)", model.account and site_link(model.account))
        device.running(tab)
    outlast_reload(device)
    until(lambda: device.page.evaluate(state) == before, "the first tab is unchanged")
    return "cached page"


def outlast_reload(device):
    """Waits for a timer that fires after the timer of any pending reload."""
    until(lambda: device.page.evaluate("new Promise((done) => setTimeout(done, 300, true))"), "a timer fires")


def opt_out_after_post(model, device, purpose):
    """Opts out on the response to a form, if possible of a running tag. The form must be sent only once."""
    before = device.hits["posts"]
    form = f"<form method=post action='?visitor={device.name}'><button id=order>Order</button></form>"
    device.page.evaluate("form => act.insertAdjacentHTML('afterend', form)", form)
    device.page.click("#order")
    device.wait("!window.order")
    running = device.running()
    purpose = running[0] if running and purpose not in running else purpose
    device.choose({purpose: False}, model.account)
    model.choose(model.account, purpose, False)
    until(lambda: purpose not in device.running(), f"{purpose} stops")
    assert device.hits["posts"] == before + 1, "the form was sent again"
    return f"form post, then choose {purpose} False"


def act(random_source, model, device, tags):
    """Performs a random action and returns its description."""
    action = random_source.choice(ACTIONS)
    purpose, is_opt_in = random_source.choice(PURPOSES), random_source.random() < 0.5
    account = random_source.choice(list(model.accounts))
    if action == "banner":
        return toggle_switch(model, device, purpose)
    if action == "cached page":
        return open_cached_page(model, device)
    if action == "form post":
        return opt_out_after_post(model, device, purpose)
    if action == "choice":
        result = device.choose({purpose: is_opt_in}, model.account)
        is_ignored = is_opt_in and device.gpc and purpose == SIGNALED
        assert result == {"ignored": [purpose] if is_ignored else []}, result
        if not is_ignored:
            model.choose(model.account, purpose, is_opt_in)
        return f"choose {purpose} {is_opt_in}"
    if action == "remote choice":
        # Without a time, the node dates an opt-in up to a second earlier, possibly before the previous step.
        prefer(account, {purpose: "in" if is_opt_in else "out"}, expressed_at=datetime.now(UTC).isoformat())
        model.choose(account, purpose, is_opt_in)
        if account == model.account and not is_opt_in:
            device.wait(f"document.cookie.includes('{purpose}-a-') && !document.cookie.includes('{purpose}-c-')")
        return f"{account} chooses {purpose} {is_opt_in} elsewhere"
    if action == "signal":
        device.gpc = not device.gpc
        model.signal_since = model.step if device.gpc else None
        if device.gpc:
            model.choose(None, SIGNALED, False)
    model.account = {"sign-in": account, "sign-out": None}.get(action, model.account)
    model.observe()
    visit(model, device, tags)
    # Nothing may run even briefly on a new page.
    wrong = [name for name in device.running() if model.must_deny(name)]
    assert not wrong, f"{wrong} ran after {action}"
    if model.account:
        device.wait("!/-b-/.test(document.cookie)")
        until(lambda: not device.gpc or reason(model.account, "sharing") == "opted_out", "the signal is recorded")
    return f"{action} as {model.account}, signal {device.gpc}"


def no_tag_runs_against_latest_choice(browser, seed):
    random_source, model, history, runs = random.Random(seed), Model(), [], 0
    with Device(browser) as device:
        tags = "".join(map(device.tag, PURPOSES))
        visit(model, device, tags)
        device.running()
        try:
            for model.step in range(1, 16):
                history.append(act(random_source, model, device, tags))
                model.observe()
                denied, allowed = set(filter(model.must_deny, PURPOSES)), set(filter(model.must_allow, PURPOSES))

                def is_consistent(denied=denied, allowed=allowed):
                    running = set(device.running())
                    switches = device.page.evaluate("switches()")
                    is_current = set(switches) == running if model.has_answered else switches is False
                    return allowed <= running and not running & denied and is_current

                until(is_consistent, f"{allowed} run, {denied} do not, and the banner agrees")
                runs += len(device.running())
                check_cluster(model)
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {history}: {device.cookies()}") from error
    return runs


def check_cluster(model):
    for account, choices in model.accounts.items():
        for purpose in PURPOSES:
            step, is_opt_in = choices.get(purpose, (0, None))
            is_opted_out = reason(account, purpose) == "opted_out"
            if is_opt_in is False:
                assert is_opted_out, f"{account} lost an opt-out of {purpose}"
            elif step >= model.anonymous_opt_outs.get(purpose, 0):
                assert not is_opted_out, f"{account} has an opt-out of {purpose} that is older or another account's"


def script_agrees_with_node(browser):
    for name, definition in VECTORS["purposes"].items():
        call("PUT", f"/admin/v1/purposes/{name}", {"default_deny": False, "essential": False, **definition})
    for name, new_name in VECTORS["renamed"].items():
        call("POST", f"/admin/v1/purposes/{name}/rename", {"new_name": new_name})
    for case in VECTORS["cases"]:
        account = new_account()
        with Device(browser) as device:
            device.visit("")
            device.running()
            for choice in case["choices"].split():
                purpose, is_opt_in = choice[1:], choice[0] == "+"
                text = VECTORS["purposes"].get(purpose, {}).get("consent_text", "")
                prefer(account, {purpose: "in" if is_opt_in else "out"}, consent_text=text)
                assert device.choose({purpose: is_opt_in}) == {"ignored": []}
            for purpose in f"{case['allowed']} {case['denied']}".split():
                expected = purpose in case["allowed"].split()
                on_node = reason(account, purpose) in ("default_allow", "opted_in", "essential")
                in_script = device.page.evaluate("purpose => refrain.allows(purpose)", purpose)
                assert on_node == in_script == expected, (case["choices"], purpose, on_node, in_script)


def new_consent_text_ends_anonymous_consent(browser):
    with Device(browser) as device:
        tag = device.tag("advertising.contextual")
        device.visit(tag)
        device.running()
        device.choose({"*": False, "advertising.contextual": True})
        device.wait("window.ran")
        definition = {"default_deny": True, "essential": False, "consent_text": "v2"}
        call("PUT", "/admin/v1/purposes/advertising.contextual", definition)
        device.visit(tag)
        assert device.running() == []
        assert "-i-" not in device.cookies()["refrain_choices"], "backends would still honor the opt-in"


with launch() as instance:
    seeds = range(int(os.environ.get("TEST_SEQUENCES", 8)))
    assert sum(no_tag_runs_against_latest_choice(instance, seed) for seed in seeds) > 0, "no tag ever ran"
    script_agrees_with_node(instance)
    new_consent_text_ends_anonymous_consent(instance)
