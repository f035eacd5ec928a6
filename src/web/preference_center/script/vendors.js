// Drives Google Consent Mode v2 and the Meta pixel's consent call.

import { unstored } from "./cookie.js";
import { currentEntries, isCoveredBySignal, isGranted, session } from "./decisions.js";
import { currentName, optOutsOf } from "./rules.js";
import { settings, words } from "./settings.js";
import { source } from "./source.js";
import { running, started } from "./tags.js";

/** @typedef {import("./rules.js").Entry} Entry */
/** @typedef {Record<string, string>} Consents */

const { meta: metaPurposes, ...googleTypes } = settings.consentTypes;

/** @type {string | undefined} The state that Google received last. */
let googleState;
/** @type {string | undefined} The command that the pixel received last. */
let metaState;
/** @type {Consents[]} The updates that the tag manager may not have read, and the latest one. */
let updates = [];
/**
 * The choices and the link at the last call of `countGrants`. Tags that a manager has started since
 * then started under these, not under the current ones.
 * @type {[entries: Entry[], link?: string | undefined] | undefined}
 */
let previous;
/** @type {Map<string, Entry[]>} The purposes that a tag manager could use, and the choices then. */
const managed = new Map();

/** A tag manager replaces `push` when it has loaded. */
const hasManager = () => window.dataLayer && window.dataLayer.push !== [].push;

/** @type {(entries: Entry[], purpose: string) => boolean} */
const hasOptOut = (entries, purpose) => optOutsOf(entries, currentName(purpose)).length > 0;

/**
 * Returns the values that any script has set for a consent type, oldest first.
 * @type {(type: string, command?: string) => Consents[]}
 */
const valuesFor = (type, command) =>
  /** @type {[string, string, Consents][]} */ (window.dataLayer ?? [])
    .filter(
      (item) => item?.[0] === "consent" && item[2]?.[type] && (!command || item[1] === command),
    )
    .map((item) => item[2]);

/**
 * An update overrides a regional default, which overrides a global one. Only Google knows which
 * region applies.
 * @type {(type: string) => boolean}
 */
const isDeniedEverywhere = (type) =>
  (valuesFor(type, "update").pop() ??
    valuesFor(type).find((values) => values.region && values[type] !== "denied") ??
    valuesFor(type)
      .filter((values) => !values.region)
      .pop())?.[type] === "denied";

/**
 * Queues a command for Google's tag, which accepts only `arguments` objects.
 * @param {unknown[]} command
 */
function gtag(...command) {
  window.dataLayer ??= [];
  // The defaults must precede the page's commands.
  const isFirst = command[1] === "default" && !hasManager();
  // biome-ignore lint/complexity/noArguments: see above
  window.dataLayer[isFirst ? "unshift" : "push"](arguments);
}

/** @type {(purposes: string | undefined) => boolean} */
const areGranted = (purposes) =>
  words(purposes)
    .map((purpose) => session.used.add(purpose) && isGranted(purpose))
    .every(Boolean);

/** @type {(isAllowed: (purposes: string) => boolean) => Record<string, string>} */
const consentTypes = (isAllowed) =>
  Object.fromEntries(
    Object.entries(googleTypes).map(([type, purposes]) => [
      type,
      isAllowed(purposes) ? "granted" : "denied",
    ]),
  );

/** @type {(types: Consents) => void} */
const sendUpdate = (types) => {
  if (hasManager()) updates = [];
  // A manager that loads later must not start tags on a queued grant that has ended.
  for (const queued of updates) {
    for (const type in types) if (types[type] === "denied") queued[type] = "denied";
  }
  updates.push(types);
  gtag("consent", "update", types);
  window.dataLayer?.push({ event: "refrain_consent" });
};

/** Counts every type that a loaded manager has not seen denied as a started tag. */
const countGrants = () => {
  const [entries, link] = previous ?? [currentEntries()];
  previous = [currentEntries(), source.link];
  if (!hasManager()) return;
  for (const [type, purposes] of Object.entries(googleTypes)) {
    if (isDeniedEverywhere(type)) continue;
    for (const purpose of words(purposes)) {
      running.add(purpose);
      if (updates.at(-1)?.[type] === "granted") started.set(purpose, link);
      else if (!managed.has(purpose)) managed.set(purpose, entries);
    }
  }
};

/**
 * Returns whether the visitor has opted out since a manager started tags without our grant. An older
 * or unstored opt-out would not keep them from starting again, so reloading for it would loop.
 */
export const mustStopManager = () =>
  !unstored &&
  [...managed].some(
    ([purpose, entries]) => hasOptOut(currentEntries(), purpose) && !hasOptOut(entries, purpose),
  );

/** Sends opt-outs without waiting for a node, and repeats them after another script's grant. */
const sendDenials = () => {
  const entries = currentEntries();
  const isSignalNew =
    navigator.globalPrivacyControl &&
    !source.isSettled &&
    !entries.some((entry) => entry.origin === "g");
  const isRefused = (/** @type {string} */ purpose) =>
    session.used.add(purpose) &&
    (hasOptOut(entries, purpose) || (isSignalNew && isCoveredBySignal(purpose)));
  const denials = Object.entries(googleTypes)
    .filter(
      ([type, purposes]) =>
        words(purposes).some(isRefused) &&
        !(isDeniedEverywhere(type) && valuesFor(type).pop()?.[type] === "denied"),
    )
    .map(([type]) => [type, "denied"]);
  if (denials.length) sendUpdate(Object.fromEntries(denials));
};

const updateGoogle = () => {
  if (googleState === undefined) {
    googleState = "";
    const defaults = consentTypes((purposes) => !words(purposes).length);
    gtag("consent", "default", { ...defaults, wait_for_update: 500 });
  }
  if (!source.isSettled && !googleState) return;
  const types = consentTypes(areGranted);
  if (googleState === JSON.stringify(types)) return;
  googleState = JSON.stringify(types);
  sendUpdate(types);
};

const updateMeta = () => {
  const { fbq } = window;
  if (!fbq) return;
  const state = areGranted(metaPurposes) ? "grant" : "revoke";
  if (state === metaState) return;
  if (fbq.callMethod || !fbq.queue) fbq("consent", state);
  // The library has not loaded. The command must precede the queued events, and replace our
  // earlier one, because the library stops processing its queue at a `revoke`.
  else fbq.queue.splice(0, metaState ? 1 : 0, ["consent", state]);
  metaState = state;
};

export const updateVendors = () => {
  // A page that has a link and marks no tag may have another owner for its consent state.
  const isEnabled =
    googleState !== undefined ||
    settings.link === undefined ||
    settings.consentMode !== undefined ||
    document.querySelector('[data-refrain][type="text/plain" i], [data-refrain-src]');
  if (settings.consentMode === "off") return;
  countGrants();
  if (isEnabled) {
    updateGoogle();
    updateMeta();
  }
  sendDenials();
};
