// Starts the script and updates the page after every change.

import { connectBanner, updateBanner } from "./banner.js";
import {
  choose,
  optOutOf,
  storeOptOuts,
  tabs,
  waitingForRules,
  watchActivation,
} from "./choices.js";
import { onClick, onFormMessage, updateControls } from "./controls.js";
import { allCookies, changeEntries, deleteCookies, probeStorage } from "./cookie.js";
import {
  allows,
  currentEntries,
  hasConsent,
  isDenied,
  isGranted,
  removeEndedOptIns,
  session,
  storeAccount,
  storeSignal,
  withoutConsents,
} from "./decisions.js";
import { MAX_FUTURE_MS, POLL_MS } from "./limits.js";
import { followLatestLink, isLatestLink, useLink } from "./link.js";
import { reload } from "./reload.js";
import { currentName, optOutsOf, rules } from "./rules.js";
import { navigation, settings, words } from "./settings.js";
import { connect, isFresh, source } from "./source.js";
import { readSwappedLink, watchHtmx } from "./swaps.js";
import { started, updateTags } from "./tags.js";
import { uploadPending } from "./uploads.js";
import { mustStopManager, updateVendors } from "./vendors.js";

const WATCHED = "script, [data-refrain], [data-refrain-status], [data-refrain-opt-out]";

/** @type {string | undefined} The purposes in the latest `refrain` event. */
let announced;
let polled = "";

/**
 * Returns whether a reload would stop a tag that must not run. A page that starts without a link
 * would only run it again, unless the cookie has an opt-out.
 * @type {(tag: [purpose: string, startedWithLink: string | undefined]) => unknown}
 */
const mustStop = ([purpose, link]) =>
  (session.isInDoubt && settings.link && hasConsent(purpose)) ||
  (link === undefined && source.link !== undefined
    ? optOutsOf(currentEntries(), currentName(purpose)).length
    : isDenied(purpose));

const deleteDeniedCookies = () => {
  for (const [purposes, names] of Object.entries(settings.cookies)) {
    for (const purpose of words(purposes)) session.used.add(purpose);
    if (words(purposes).some(isDenied)) words(`${names}`).forEach(deleteCookies);
  }
};

const announce = () => {
  const entries = currentEntries();
  const published = [...rules.purposes].filter(([, rule]) => rule.allow !== undefined);
  const names = source.account?.allowed ?? published.map(([name]) => name);
  const allowed = isFresh() ? names.filter((name) => isGranted(name, entries)) : [];
  if (announced === allowed.join()) return;
  announced = allowed.join();
  document.dispatchEvent(new CustomEvent("refrain", { detail: { allowed } }));
};

const upload = () => uploadPending(isLatestLink() ? source.link : undefined);

const followSwap = (page = document) => {
  if (readSwappedLink(page)) switchAccount(settings.link);
};

const update = () => {
  followSwap();
  followLatestLink();
  removeEndedOptIns();
  storeSignal();
  storeAccount();
  if (source.isSettled) for (const resume of waitingForRules.splice(0)) resume();
  updateBanner();
  updateVendors();
  updateTags();
  deleteDeniedCookies();
  // The steps above may have found more purposes that the page uses.
  storeAccount();
  updateControls();
  announce();
  upload();
  if ([...started].some(mustStop) || mustStopManager()) reload();
};

/** @type {(link: string | null | undefined, isCached?: boolean) => void} */
const switchAccount = (link, isCached) => {
  if (link == null) {
    if ([...started.keys()].some(hasConsent)) reload();
    changeEntries(withoutConsents);
  }
  useLink(link?.split("/").pop(), isCached);
  update();
};

/** @type {(event: MessageEvent) => void} */
const onTabMessage = ({ data }) => {
  // The other tab's write may have been lost to a concurrent one, or cookies may be blocked.
  if (data.optOuts) storeOptOuts(data.optOuts);
  if (data.signedOut && source.link !== undefined) switchAccount(null);
  update();
};

/** Updates the cookie for a new page view. */
const openCookie = () => {
  probeStorage();
  const now = Date.now();
  changeEntries(
    (entries) =>
      entries.map((entry) => ({
        ...entry,
        // A signal that disappears is not consent.
        origin: entry.origin === "g" && !navigator.globalPrivacyControl ? "b" : entry.origin,
        time: entry.time > now + MAX_FUTURE_MS ? now : entry.time,
      })),
    true,
  );
};

const listen = () => {
  source.onChange = update;
  tabs.onmessage = onTabMessage;
  watchActivation();
  watchHtmx(followSwap);
  addEventListener("click", onClick, true);
  addEventListener("message", onFormMessage);
  addEventListener("pagehide", deleteDeniedCookies);
  document.addEventListener("DOMContentLoaded", update);
  // This also fires when the page returns from the back/forward cache.
  document.addEventListener("visibilitychange", () => {
    if (source.link !== undefined) source.readAt = 0;
    if (!isFresh()) connect();
    update();
  });
  new MutationObserver((records) => {
    const isRelevant = (/** @type {Node} */ node) =>
      node instanceof Element && (node.matches(WATCHED) || node.querySelector(WATCHED));
    if (records.some((record) => record.attributeName || [...record.addedNodes].some(isRelevant))) {
      update();
    }
  }).observe(document, { childList: true, subtree: true, attributeFilter: ["data-refrain"] });
  setInterval(() => {
    const current = `${isFresh()} ${session.used.size} ${window.dataLayer?.length} ${allCookies()} ${location.href}`;
    if (current === polled) upload();
    else update();
    polled = current;
  }, POLL_MS);
};

if (!window.refrain?.allows) {
  window.refrain = {
    allows,
    choose,
    connectBanner,
    optOut: (purpose = "*", ...more) => optOutOf([purpose, ...more].flat()),
    setLink: (link = "") => {
      followSwap();
      if (link === null) tabs.postMessage({ signedOut: true });
      switchAccount(link);
    },
  };
  openCookie();
  listen();
  switchAccount(
    settings.link,
    navigation?.type === "back_forward" ||
      (!!settings.link && navigation?.deliveryType === "cache"),
  );
}
